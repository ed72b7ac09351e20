// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
// The fields of the kernel's structures that the programs read. The loader finds their offsets in the kernel's BTF.
#pragma once

#include <linux/bpf.h>
#include <bpf/bpf_helpers.h>
#include <bpf/bpf_core_read.h>

#define S_IFMT 0170000
#define S_IFSOCK 0140000
#define S_IFCHR 0020000
#define AF_UNIX 1
#define PF_EXITING 0x4
#define PF_KTHREAD 0x200000
#define FUSE_DEVICE (10 << 20 | 229) // /dev/fuse
#define NO_UID ((__u32)-1)

#pragma clang attribute push(__attribute__((preserve_access_index)), apply_to = record)

struct sock_common {
	unsigned short skc_family;
	unsigned char skc_state;
	struct {
		__s64 counter;
	} skc_cookie;
};

struct sock {
	struct sock_common __sk_common;
	struct socket *sk_socket;
};

struct unix_sock {
	struct sock *peer;
};

struct socket {
	struct file *file;
	struct sock *sk;
};

struct inode {
	unsigned short i_mode;
	unsigned long i_ino;
	__u32 i_rdev;
};

struct file {
	struct inode *f_inode;
	struct cred *f_cred;
	void *private_data;
};

struct fdtable {
	struct file **fd;
};

struct files_struct {
	struct fdtable *fdt;
};

struct cred {
	struct {
		__u32 val;
	} uid;
};

struct kernfs_node {
	__u64 id;
};

struct cgroup {
	struct kernfs_node *kn;
};

struct css_set {
	struct cgroup *dfl_cgrp;
};

struct signal_struct {
	int leader; // of a session
};

struct task_struct {
	unsigned int flags;
	int exit_state;
	int pid;  // of the thread
	int tgid; // of the process
	struct task_struct *group_leader;
	__u64 start_boottime;
	struct cred *real_cred;
	char comm[16];
	struct files_struct *files;
	struct task_struct *real_parent;
	struct signal_struct *signal;
	struct css_set *cgroups;
	struct {
		__u32 val;
	} loginuid; // only with CONFIG_AUDIT
};

struct bpf_iter_meta {
	struct seq_file *seq;
};

struct bpf_iter__task {
	struct bpf_iter_meta *meta;
	struct task_struct *task;
};

#pragma clang attribute pop
