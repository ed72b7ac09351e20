// SPDX-License-Identifier: Apache-2.0

// Package sandbox restricts the proxy process's system calls, files, and child processes. That process parses untrusted
// data, so an attacker could compromise it. Linux only.
package sandbox
