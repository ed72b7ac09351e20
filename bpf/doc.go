// SPDX-License-Identifier: Apache-2.0

// Package bpf enforces the end of sessions in the kernel. The gate drops the payload of a socket whose session has ended.
// An iterator and SOCK_DESTROY destroy such sockets.
//
// The package owns the BPF programs and maps, their pins, and the gated cgroup. It knows sockets, session numbers and
// deadlines (CLOCK_BOOTTIME), and nothing of users and policy. Of Curfew, it imports only internal/session,
// bpf/bpffs and bpf/fuse.
//
// Load, Objects, Destroyer and Pinned need privileges and run in the enforcer process. Tagger runs in the unprivileged
// proxy process. Linux only.
package bpf
