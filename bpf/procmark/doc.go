// SPDX-License-Identifier: Apache-2.0

// Package procmark tags, in the kernel, the processes that sshd starts for connections that came through Curfew.
//
// A login represents all of one session's connections to one SSH service. A claim ties sshd's side of a connection to a
// login. When sshd forks with that socket open, the child and all its descendants are tagged with the login's number.
// Tags and login records are pinned, so they outlive the agent and last until a reboot.
//
// The package owns the BPF programs, their maps, and their pins. It makes no decisions and doesn't interpret a record's
// owner. Its programs see every process on the host, so tests only load them in virtual machines.
package procmark
