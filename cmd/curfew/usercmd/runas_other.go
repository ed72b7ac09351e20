// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package usercmd

import (
	"errors"
	"os/exec"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

func runAs(*exec.Cmd, localUser) error {
	return cli.Hint(errors.New("root can only act for another user on Linux"), "run the command as that user, without sudo")
}
