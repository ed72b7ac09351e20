// SPDX-License-Identifier: Apache-2.0

// Package procmark marks, in the kernel, the processes that sshd starts for connections that came through Curfew.
//
// A login stands for all connections of one session to one SSH service. A claim ties sshd's end of a connection to a
// login. When sshd forks with that socket open, the child gets a mark with the login's number, and so do all its
// descendants. The marks, and the records of logins, are pinned: they outlive the agent, and end with a reboot.
//
// The package owns the BPF programs, their maps and their pins. It decides nothing, and does not read what a record
// says about its owner. Its programs see every process of the host, so tests load them only in virtual machines.
package procmark
