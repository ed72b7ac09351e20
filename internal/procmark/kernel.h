// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
// The fields of the kernel's structures that the programs read. The loader finds their offsets in the kernel's BTF.
#pragma once

#include <linux/bpf.h>
#include <bpf/bpf_helpers.h>
#include <bpf/bpf_core_read.h>

#define S_IFMT 0170000
#define S_IFSOCK 0140000
#define PF_EXITING 0x4

#pragma clang attribute push(__attribute__((preserve_access_index)), apply_to = record)

struct sock_common {
	unsigned char skc_state;
	struct {
		__s64 counter;
	} skc_cookie;
};

struct sock {
	struct sock_common __sk_common;
};

struct socket {
	struct sock *sk;
};

struct inode {
	unsigned short i_mode;
};

struct file {
	struct inode *f_inode;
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
};

struct bpf_iter_meta {
	struct seq_file *seq;
};

struct bpf_iter__task {
	struct bpf_iter_meta *meta;
	struct task_struct *task;
};

#pragma clang attribute pop
