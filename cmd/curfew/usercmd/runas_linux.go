// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"fmt"
	"os/exec"
	"strconv"
	"syscall"
)

// runAs makes a command run as a user with an account, and without root's terminal.
func runAs(cmd *exec.Cmd, u localUser) error {
	names, _ := u.account.GroupIds() // the first group is enough for the user's own files
	var groups []uint32
	for _, name := range append([]string{u.account.Gid}, names...) {
		gid, err := strconv.ParseUint(name, 10, 32)
		if err != nil {
			return fmt.Errorf("read the groups of %s: %w", u.account.Username, err)
		}
		groups = append(groups, uint32(gid))
	}

	credential := &syscall.Credential{Uid: u.uid, Gid: groups[0], Groups: groups}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: credential, Setsid: true}
	return nil
}
