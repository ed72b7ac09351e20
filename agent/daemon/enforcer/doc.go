// SPDX-License-Identifier: Apache-2.0

// Package enforcer does the privileged process's work in the kernel. It loads the BPF programs, and starts the proxy
// process in the gated cgroup. It destroys the sockets of ended sessions, on request and by itself. It restarts the
// proxy process when that dies or hangs.
//
// It reads messages of a fixed layout from the proxy process (message.go), and does not trust them: it destroys only sockets of the
// gated cgroup. It must not use the network. Of Curfew's packages it may import only bpf, internal/session and small
// packages of internal/. Client is for the proxy process. Linux only.
package enforcer
