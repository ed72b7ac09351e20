// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
// The iterators that list processes. The agent may not read the descriptors of other processes in /proc.
#pragma once

#include <stdbool.h>

#include "maps.h"
#include "task.h"

// Reports whether a task stands for its process: the first thread does, and after its exit each other thread.
static __always_inline bool is_listed(struct task_struct *task)
{
	if (task->exit_state || (task->flags & PF_KTHREAD))
		return false;
	return task->pid == task->tgid || (task->group_leader->flags & PF_EXITING);
}

// The mark may be NULL.
static __always_inline void describe(struct task_struct *task, struct mark *mark, struct process *process)
{
	struct task_struct *leader = task->group_leader;

	if (mark) {
		process->login = mark->login;
		process->kind = mark->kind;
	}
	process->started_boot_ns = leader->start_boottime;
	process->pid = task->tgid;
	process->uid = task->real_cred->uid.val;
	process->exiting = (task->flags & PF_EXITING) != 0;
	bpf_probe_read_kernel_str(process->program, sizeof(process->program), leader->comm);
}

// Writes a record for each marked process.
SEC("iter/task")
int list(struct bpf_iter__task *ctx)
{
	struct task_struct *task = ctx->task;
	struct process process = {};
	struct mark *mark;

	if (!task)
		return 0;
	mark = bpf_task_storage_get(&marks, task, NULL, 0);
	if (!mark || !mark->login || !is_listed(task))
		return 0;

	describe(task, mark, &process);
	bpf_seq_write(ctx->meta->seq, &process, sizeof(process));
	return 0;
}

// The real user who has opened the device counts. So fusermount, which is setuid, makes nobody root here. And a daemon
// may give up root after the mount.
static __always_inline bool serves_mount(struct file **files)
{
	for (int i = 0; i < FIRST_DESCRIPTORS; i++) {
		struct file *file = file_at(files, i);

		if (!file || BPF_CORE_READ(file, f_inode, i_rdev) != FUSE_DEVICE)
			continue;
		if ((BPF_CORE_READ(file, f_inode, i_mode) & S_IFMT) != S_IFCHR || !BPF_CORE_READ(file, private_data))
			continue; // nothing is mounted with it
		if (BPF_CORE_READ(file, f_cred, uid.val) == 0)
			return true;
	}
	return false;
}

static __always_inline void list_sockets(struct file **files, struct facts *facts)
{
	for (int i = 0; i < LISTED_SOCKETS; i++) {
		struct file *file = file_at(files, i);
		struct sock *sk = socket_of(file);

		if (sk && BPF_CORE_READ(sk, __sk_common.skc_family) == AF_UNIX)
			facts->sockets[i] = BPF_CORE_READ(file, f_inode, i_ino);
	}

	struct unix_sock *input = (void *)socket_of(file_at(files, 0));

	if (facts->sockets[0] && bpf_core_field_exists(input->peer))
		facts->input_peer = BPF_CORE_READ(input, peer, sk_socket, file, f_inode, i_ino);
}

// Writes a record for each process of the host.
SEC("iter/task")
int survey(struct bpf_iter__task *ctx)
{
	struct task_struct *task = ctx->task;
	struct facts facts = {};
	struct mark *mark;

	if (!task || !is_listed(task))
		return 0;

	mark = bpf_task_storage_get(&marks, task, NULL, 0);
	describe(task, mark, &facts.process);
	facts.parent = task->real_parent->tgid;
	facts.login_uid = login_uid_of(task);

	if (mark && mark->login) {
		struct file **files = BPF_CORE_READ(task, files, fdt, fd);

		facts.has_moved = cgroup_of(task) != mark->cgroup;
		facts.serves_mount = serves_mount(files);
		list_sockets(files, &facts);
	}
	bpf_seq_write(ctx->meta->seq, &facts, sizeof(facts));
	return 0;
}
