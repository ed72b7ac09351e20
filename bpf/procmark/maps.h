// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
// The maps and their types. They stay pinned through restarts and upgrades, so every later release must keep their
// names, sizes and layouts. The same holds for the output of the iterators.
#pragma once

#include <linux/bpf.h>
#include <bpf/bpf_helpers.h>

#define MAX_LOGINS 16384
#define MAX_CLAIMS 65536
#define MAX_ACCOUNTS 8
#define LISTED_SOCKETS 16

enum kind {
	KIND_COMMAND, // it has executed another program than root's sshd
	KIND_SSHD,    // sshd's own code for a connection
	KIND_CLOSING, // the same, forked after the end of the connection or login
	KIND_SPARED,  // a command that outlives the end of its login, as do its children
};

struct mark {
	__u64 login; // 0: the mark was taken away
	__u32 kind;
	__u32 cgroup; // the low half of the ID of the cgroup in which the login began, or 0
};

// Ties one of sshd's sockets to a login. The addresses are for user space, as sshd sees them.
struct claim {
	__u64 login;
	__u8 local_addr[16];
	__u8 remote_addr[16];
	__u16 local_port;
	__u16 remote_port;
	__u32 pad;
};

// Only the programs change these.
struct counts {
	__u64 forks;
	__u64 lost; // forks whose child has got no mark
};

// The first Unix users as which a login has run commands. Only the programs change this.
struct accounts {
	__u32 count;
	__u32 uids[MAX_ACCOUNTS];
};

// Only user space reads this. With the kernel's header it fits into one page.
struct owner {
	__u8 service[64];
	__u32 size;
	__u8 data[3900];
};

// The output of the iterator "list".
struct process {
	__u64 login;
	__u64 started_boot_ns;
	__u32 pid;
	__u32 uid;
	__u32 kind;
	__u32 exiting;
	__u8 program[16];
};

// The output of the iterator "survey".
struct facts {
	struct process process;
	__u32 parent;
	__u32 login_uid;

	// These are only for marked processes.
	__u32 has_moved;               // to another cgroup than that in its mark
	__u32 serves_mount;            // it holds a connection to FUSE that root has opened
	__u32 sockets[LISTED_SOCKETS]; // the inodes of its Unix sockets, by descriptor
	__u32 input_peer;              // the inode of the other end of sockets[0]
	__u32 pad;
};

#define PINNED_MAP(name, map_type, key_type, value_type, entries) \
	struct {                                                  \
		__uint(type, map_type);                           \
		__uint(map_flags, BPF_F_NO_PREALLOC);             \
		__uint(max_entries, entries);                     \
		__uint(pinning, LIBBPF_PIN_BY_NAME);              \
		__type(key, key_type);                            \
		__type(value, value_type);                        \
	} name SEC(".maps")

PINNED_MAP(marks, BPF_MAP_TYPE_TASK_STORAGE, int, struct mark, 0);
PINNED_MAP(claims, BPF_MAP_TYPE_HASH, __u64, struct claim, MAX_CLAIMS); // by the cookie of sshd's socket

// These are by login.
PINNED_MAP(owners, BPF_MAP_TYPE_HASH, __u64, struct owner, MAX_LOGINS);
PINNED_MAP(counts, BPF_MAP_TYPE_HASH, __u64, struct counts, MAX_LOGINS);
PINNED_MAP(ended, BPF_MAP_TYPE_HASH, __u64, __u64, MAX_LOGINS); // when: CLOCK_BOOTTIME in ns
PINNED_MAP(accounts, BPF_MAP_TYPE_HASH, __u64, struct accounts, MAX_LOGINS);
