// SPDX-License-Identifier: Apache-2.0

// Package sandbox restricts the proxy process's system calls, files, and child processes. That process parses untrusted
// data, so an attacker could compromise it. Linux only.
//
// A thread limit and seccomp take the place of pids.max, because no controller can be enabled below the unit's cgroup.
package sandbox
