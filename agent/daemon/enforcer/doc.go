// SPDX-License-Identifier: Apache-2.0

// Package enforcer does the privileged process's work in the kernel. It loads the BPF programs and starts the proxy
// process in the gated cgroup. It destroys the sockets of terminated sessions, both on request and automatically, and
// restarts the proxy process if it dies or hangs.
//
// It reads fixed-layout messages from the proxy process (message.go) but doesn't trust them: it only destroys sockets
// in the gated cgroup. It must not use the network, and the only Curfew packages it may import are bpf,
// internal/session, and small packages in internal/. Client is for the proxy process. Linux only.
package enforcer
