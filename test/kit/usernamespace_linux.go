// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// userNamespaceVar is set once Isolate has entered a user namespace, so that it doesn't nest them when one isn't enough.
const userNamespaceVar = "CURFEW_TEST_USER_NAMESPACE"

// needsUserNamespace reports whether this process can create other namespaces only as root of a user namespace.
func needsUserNamespace() bool {
	return os.Getenv(userNamespaceVar) == "" && Namespaces() != nil
}

func runInUserNamespace(cmd *exec.Cmd) error {
	cmd.Env = append(os.Environ(), userNamespaceVar+"=1")
	cmd.SysProcAttr = asRootOfUserNamespace()
	return runInOwnSession(cmd)
}

func tryUserNamespace() error {
	cmd := exec.Command("true")
	cmd.SysProcAttr = asRootOfUserNamespace()

	// AppArmor can allow a user namespace but deny the capabilities in it. With these flags, Go also makes / private.
	cmd.SysProcAttr.Unshareflags = unix.CLONE_NEWNET | unix.CLONE_NEWNS
	return cmd.Run()
}

func asRootOfUserNamespace() *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{
		Cloneflags:  unix.CLONE_NEWUSER,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}},
	}

	// Root of a container keeps the other users, because database servers refuse to run as root.
	if os.Geteuid() == 0 && os.Getegid() == 0 && OtherUsers() == nil {
		others := syscall.SysProcIDMap{ContainerID: 1, HostID: 1, Size: 65535}
		attr.UidMappings = append(attr.UidMappings, others)
		attr.GidMappings = append(attr.GidMappings, others)
		attr.GidMappingsEnableSetgroups = true
	}
	return attr
}
