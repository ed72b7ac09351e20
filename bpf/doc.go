// SPDX-License-Identifier: Apache-2.0

// Package bpf enforces session termination in the kernel. The gate drops the payload of any socket whose session has
// ended, and an iterator and SOCK_DESTROY destroy those sockets.
//
// The package owns the BPF programs and maps, their pins, and the gated cgroup. It works with sockets, session numbers,
// and deadlines (CLOCK_BOOTTIME), and is unaware of users and policy. The only Curfew packages it imports are
// internal/session, bpf/bpffs, and bpf/fuse.
//
// Load, Objects, Destroyer, and Pinned require privileges and run in the enforcer process. Tagger runs in the
// unprivileged proxy process. Linux only.
//
// To terminate the proxy's cgroup, the package freezes it and kills its processes one by one. It avoids cgroup.kill,
// which since Linux 6.14 also kills processes that start in the cgroup later.
package bpf
