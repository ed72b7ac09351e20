//go:build ignore

// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
// Marks the processes that sshd starts for a claimed connection, and all that those start.
#include <stdbool.h>

#include "kernel.h"
#include "lists.h"
#include "maps.h"
#include "task.h"

#define SIGKILL 9

// Reports whether a task is one of OpenSSH's server programs, run by root. Other users cannot pose as one.
static __always_inline bool is_sshd(struct task_struct *task)
{
	union {
		char text[16];
		__u64 words[2];
	} name = {}, session = { "sshd-session" }, auth = { "sshd-auth" }, plain = { "sshd" };

	if (task->comm[0] != 's' || task->comm[1] != 's' || task->real_cred->uid.val != 0)
		return false;

	bpf_probe_read_kernel_str(name.text, sizeof(name.text), task->comm);
	return (name.words[0] == plain.words[0] && name.words[1] == plain.words[1]) ||
	       (name.words[0] == session.words[0] && name.words[1] == session.words[1]) ||
	       (name.words[0] == auth.words[0] && name.words[1] == auth.words[1]);
}

static __always_inline bool has_ended(__u64 login)
{
	return bpf_map_lookup_elem(&ended, &login) != NULL;
}

// Sets the mark for a child of sshd, if sshd has a claimed socket open.
static __always_inline void mark_by_socket(struct task_struct *sshd, struct mark *mark)
{
	struct file **files = BPF_CORE_READ(sshd, files, fdt, fd);

	for (int i = 0; i < FIRST_DESCRIPTORS; i++) {
		struct sock *sk = socket_of(file_at(files, i));

		if (!sk)
			continue;

		__u64 cookie = BPF_CORE_READ(sk, __sk_common.skc_cookie.counter);
		struct claim *claim = bpf_map_lookup_elem(&claims, &cookie);

		if (!claim)
			continue;
		mark->login = claim->login;
		mark->kind = BPF_CORE_READ(sk, __sk_common.skc_state) == BPF_TCP_CLOSE ? KIND_CLOSING : KIND_SSHD;
		mark->cgroup = cgroup_of(sshd);
		return;
	}
}

// Runs before the child's first instruction. Threads get the mark too: each can fork, or become the leader.
SEC("tp_btf/sched_process_fork")
int on_fork(__u64 *ctx)
{
	struct task_struct *parent = (void *)ctx[0];
	struct task_struct *child = (void *)ctx[1];
	struct mark *inherited = bpf_task_storage_get(&marks, parent, NULL, 0);
	struct mark mark = {};
	struct counts *login;

	if (inherited)
		mark = *inherited;
	if (is_sshd(parent)) {
		mark_by_socket(parent, &mark);
		if (mark.kind == KIND_SSHD && has_ended(mark.login))
			mark.kind = KIND_CLOSING;
	}
	if (!mark.login)
		return 0;

	login = bpf_map_lookup_elem(&counts, &mark.login);
	if (!login)
		return 0; // the login was deleted

	if (!bpf_task_storage_get(&marks, child, &mark, BPF_LOCAL_STORAGE_GET_F_CREATE))
		__sync_fetch_and_add(&login->lost, 1);
	if (mark.kind != KIND_SPARED) // the end of a login waits until its forks have stopped
		__sync_fetch_and_add(&login->forks, 1);
	return 0;
}

// Reports cheaply whether an SSH server may have started a task for a client. OpenSSH gives each command a new session.
// Other servers, whose children get no mark, may only change the user. Recent releases of Dropbear do neither.
static __always_inline bool may_be_first_command(struct task_struct *task, struct mark *mark)
{
	if (mark)
		return mark->kind == KIND_SSHD && task->signal->leader;

	struct task_struct *parent = task->real_parent;
	bool may_be_dropbear = parent->comm[0] == 'd' && parent->comm[1] == 'r' && parent->comm[2] == 'o';

	return task->signal->leader || task->real_cred->uid.val != parent->real_cred->uid.val || may_be_dropbear;
}

// Notes the Unix user of a task in the login whose claimed socket its parent has open.
static __always_inline void note_account(struct task_struct *task)
{
	__u32 uid = task->real_cred->uid.val;
	__u32 login_uid = login_uid_of(task);
	struct accounts none = {}, *list;
	struct mark claimed = {};
	__u32 count;

	if (task->real_parent->tgid == 1)
		return; // systemd keeps the connections of a socket unit open
	if (uid == 0 && (is_sshd(task) || (login_uid != 0 && login_uid != NO_UID)))
		return; // sshd itself, or a program of PAM in another user's login

	mark_by_socket(task->real_parent, &claimed);
	if (!claimed.login || !bpf_map_lookup_elem(&counts, &claimed.login))
		return;
	bpf_map_update_elem(&accounts, &claimed.login, &none, BPF_NOEXIST);
	list = bpf_map_lookup_elem(&accounts, &claimed.login);
	if (!list)
		return;

	count = list->count;
	for (__u32 i = 0; i < MAX_ACCOUNTS; i++) {
		if (i == count) {
			list->uids[i] = uid;
			list->count = i + 1;
		}
		if (list->uids[i] == uid)
			return;
	}
}

SEC("tp_btf/sched_process_exec")
int on_exec(__u64 *ctx)
{
	struct task_struct *task = (void *)ctx[0];
	struct mark *mark = bpf_task_storage_get(&marks, task, NULL, 0);

	if (may_be_first_command(task, mark))
		note_account(task);
	if (!mark || !mark->login)
		return 0;

	if (is_sshd(task)) {
		if (mark->kind == KIND_COMMAND || mark->kind == KIND_SPARED)
			mark->login = 0; // root starts a server by hand, and other people will log in there
		return 0;
	}
	if (mark->kind == KIND_SPARED)
		return 0;
	if (mark->kind == KIND_CLOSING && task->real_cred->uid.val == 0) {
		mark->login = 0; // one of PAM's closing programs
		return 0;
	}

	// sshd can have forked this process before the end of the login, and after the last look at it.
	mark->kind = KIND_COMMAND;
	if (has_ended(mark->login))
		bpf_send_signal(SIGKILL);
	return 0;
}

// Kills the commands of ended logins at their next system call. A fork fails while that signal is pending. So this ends
// processes that fork faster than user space can list them. It is attached only for that time.
SEC("tp_btf/sys_enter")
int trap(__u64 *ctx)
{
	struct mark *mark = bpf_task_storage_get(&marks, bpf_get_current_task_btf(), NULL, 0);

	if (mark && mark->kind == KIND_COMMAND && has_ended(mark->login))
		bpf_send_signal(SIGKILL);
	return 0;
}

// Lets the threads of a process follow its first one, after user space has spared that or changed its mark otherwise.
SEC("iter/task")
int spread(struct bpf_iter__task *ctx)
{
	struct task_struct *task = ctx->task;
	struct mark *mark, *first;

	if (!task || task->pid == task->tgid)
		return 0;
	mark = bpf_task_storage_get(&marks, task, NULL, 0);
	if (!mark || !mark->login)
		return 0;

	first = bpf_task_storage_get(&marks, task->group_leader, NULL, 0);
	if (first)
		*mark = *first;
	return 0;
}

// Takes the mark from each thread of the process that reads this iterator, and writes the login that it had.
SEC("iter/task")
int unmark(struct bpf_iter__task *ctx)
{
	struct task_struct *task = ctx->task;
	struct mark *mark;
	__u64 login;

	if (!task || task->tgid != bpf_get_current_pid_tgid() >> 32)
		return 0;
	mark = bpf_task_storage_get(&marks, task, NULL, 0);
	if (!mark || !mark->login)
		return 0;

	login = mark->login;
	mark->login = 0;
	bpf_seq_write(ctx->meta->seq, &login, sizeof(login));
	return 0;
}

char LICENSE[] SEC("license") = "Dual BSD/GPL";

// Never read: keeps the types that no map mentions in the object's BTF, for bpf2go.
const struct process *unused_process __attribute__((unused));
const struct facts *unused_facts __attribute__((unused));
const enum kind *unused_kind __attribute__((unused));
