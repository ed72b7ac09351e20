// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
// Reads the state of a task.
#pragma once

#include "kernel.h"

// A table of descriptors has at least this many places. Servers have their connections to clients or to FUSE there.
#define FIRST_DESCRIPTORS 64

// Returns NULL for a closed descriptor.
static __always_inline struct file *file_at(struct file **files, int descriptor)
{
	struct file *file = NULL;

	bpf_probe_read_kernel(&file, sizeof(file), files + descriptor);
	return file;
}

// Returns NULL unless the file is a socket.
static __always_inline struct sock *socket_of(struct file *file)
{
	if (!file || (BPF_CORE_READ(file, f_inode, i_mode) & S_IFMT) != S_IFSOCK)
		return NULL;

	struct socket *socket = BPF_CORE_READ(file, private_data);

	return BPF_CORE_READ(socket, sk);
}

static __always_inline __u32 cgroup_of(struct task_struct *task)
{
	return BPF_CORE_READ(task, cgroups, dfl_cgrp, kn, id);
}

// Returns the user whom PAM has logged in, or NO_UID. sudo does not change it.
static __always_inline __u32 login_uid_of(struct task_struct *task)
{
	return bpf_core_field_exists(task->loginuid) ? task->loginuid.val : NO_UID;
}
