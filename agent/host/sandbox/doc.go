// SPDX-License-Identifier: Apache-2.0

// Package sandbox restricts the system calls, files and child processes of the proxy process. That process parses data from strangers, so
// an attacker may take it over. Linux only.
package sandbox
