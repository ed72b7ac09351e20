// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
// The iterators over the TCP sockets of a network namespace. `sweep` destroys the sockets of ended
// sessions (bpf_sock_destroy: kernel 6.5), `list` lists all tagged sockets.
#pragma once

#include <linux/in6.h>
#include <stdbool.h>
#include <bpf/bpf_core_read.h>

#include "judge.h"
#include "timers.h"

#define AF_INET6 10
#define NOT_DESTROYED 1
// More than longestRest (rest_linux.go), so that sweeps do not rest at a deadline.
#define WATCH_BELOW_NS (15 * SECOND)

struct sock_common {
	unsigned short skc_family;
	int skc_bound_dev_if;
	__u16 skc_num;
	__be16 skc_dport;
	__be32 skc_daddr;
	__be32 skc_rcv_saddr;
	struct in6_addr skc_v6_daddr;
	struct in6_addr skc_v6_rcv_saddr;
} __attribute__((preserve_access_index));

struct seq_file {
	size_t size;
	size_t count;
} __attribute__((preserve_access_index));

struct bpf_iter_meta {
	struct seq_file *seq;
} __attribute__((preserve_access_index));

struct bpf_iter__tcp {
	struct bpf_iter_meta *meta;
	struct sock_common *sk_common;
} __attribute__((preserve_access_index));

extern int bpf_sock_destroy(struct sock_common *sock) __ksym;

static __always_inline void put_v4(__u8 addr[16], __be32 v4)
{
	addr[10] = 0xff;
	addr[11] = 0xff;
	__builtin_memcpy(addr + 12, &v4, sizeof(v4));
}

static __always_inline void put_addresses(struct record *rec, struct sock_common *skc)
{
	rec->local_port = skc->skc_num;
	rec->remote_port = bpf_ntohs(skc->skc_dport);
	rec->interface = skc->skc_bound_dev_if;
	if (skc->skc_family == AF_INET6) {
		bpf_core_read(rec->local_addr, 16, &skc->skc_v6_rcv_saddr);
		bpf_core_read(rec->remote_addr, 16, &skc->skc_v6_daddr);
	} else {
		put_v4(rec->local_addr, skc->skc_rcv_saddr);
		put_v4(rec->remote_addr, skc->skc_daddr);
	}
}

static __always_inline int walk(struct bpf_iter__tcp *ctx, bool destroy)
{
	struct seq_file *seq = ctx->meta->seq;
	struct sock_common *skc = ctx->sk_common;
	struct record rec = { .result = NOT_DESTROYED };
	__u64 left_ns = 0, now;
	struct tag *tag;
	void *tp;

	if (!skc) // the end of the pass
		return 0;
	tp = bpf_skc_to_tcp_sock(skc);
	if (!tp) // a connection request or TIME_WAIT: carries no payload
		return 0;
	tag = bpf_sk_storage_get(&socks, tp, NULL, 0);
	if (!tag || !tag->number) // not a relayed connection
		return 0;
	now = bpf_ktime_get_boot_ns();
	rec.verdict = judge(tag, now, &left_ns);
	if (rec.verdict != VERDICT_ALIVE || left_ns < WATCH_BELOW_NS)
		want_sweep();
	if (rec.verdict != VERDICT_ALIVE && in_goodbye(tag, now))
		rec.verdict = VERDICT_GOODBYE;
	else if (rec.verdict != VERDICT_ALIVE)
		rec.held = now < tag->hold_until_boot_ns;
	if (destroy && (rec.verdict == VERDICT_ALIVE || rec.verdict == VERDICT_GOODBYE || rec.held))
		return 0;
	rec.cookie = bpf_get_socket_cookie(tp);
	rec.number = tag->number;
	rec.leg = tag->leg;
	put_addresses(&rec, skc);
	// If the record does not fit, the kernel shows the socket again at the next read. So there must
	// be room for the record before the socket is destroyed.
	if (destroy && seq->count + sizeof(rec) < seq->size)
		rec.result = bpf_sock_destroy(skc);
	bpf_seq_write(seq, &rec, sizeof(rec));
	return 0;
}

SEC("iter/tcp")
int sweep(struct bpf_iter__tcp *ctx)
{
	return walk(ctx, true);
}

SEC("iter/tcp")
int list(struct bpf_iter__tcp *ctx)
{
	return walk(ctx, false);
}
