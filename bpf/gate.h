// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
// The gate drops all packets of a socket whose session has ended, except a RST without payload and
// the goodbye. It works without any process.
//
// The goodbye is one short message that tells the client why its connection ends. The proxy process
// asks for it after the end (REQUEST_GOODBYE). Then these segments pass for a second, on sockets that
// were accepted only: segments without payload both ways, and the first 512 bytes of the stream that the
// kernel sends for the first time after the request. So a compromised proxy process gains 512 bytes to the client,
// and nothing from it. A proxy process that hangs has sent nothing that could pass.
//
// An upstream socket can listen for one second at a time (REQUEST_HOLD), so that the proxy process sees
// whether a database has ended a statement. It then receives, and sends only segments without payload.
//
// Behind the host's IPsec, outgoing packets are encrypted before they reach the gate: see after_end_encrypted.
#pragma once

#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/tcp.h>
#include <stddef.h>
#include <bpf/bpf_endian.h>

#include "judge.h"

#define PASS 1
#define DROP 0

#define GOODBYE_BYTES 512

static __always_inline void count(__u32 stat)
{
	__u64 *n = bpf_map_lookup_elem(&gate_stats, &stat);

	if (n)
		(*n)++; // per CPU, and softirqs do not nest
}

// Returns the offset of the TCP header, or 0 for fragments, IPv6 extension headers and other
// protocols.
static __always_inline __u32 tcp_offset(struct __sk_buff *skb)
{
	if (skb->protocol == bpf_htons(0x0800)) {
		struct iphdr ip;

		if (bpf_skb_load_bytes(skb, 0, &ip, sizeof(ip)))
			return 0;
		if (ip.protocol != IPPROTO_TCP || ip.ihl < 5 || ip.frag_off & bpf_htons(0x3fff))
			return 0;
		return ip.ihl * 4;
	}
	if (skb->protocol == bpf_htons(0x86dd)) {
		struct ipv6hdr ip6;

		if (bpf_skb_load_bytes(skb, 0, &ip6, sizeof(ip6)))
			return 0;
		return ip6.nexthdr == IPPROTO_TCP ? sizeof(ip6) : 0;
	}
	return 0;
}

static __always_inline bool fits_goodbye(const struct tag *tag, __u32 seq, __u32 payload)
{
	__u32 start = seq - tag->goodbye_from; // wraps around for what was sent before

	return start < GOODBYE_BYTES && payload <= GOODBYE_BYTES - start;
}

// Reports whether IPsec has wrapped a packet of a TCP socket. It uses UDP to get through NAT.
static __always_inline bool is_ipsec(struct __sk_buff *skb)
{
	bool v4 = skb->protocol == bpf_htons(0x0800);
	__u32 off = v4 ? offsetof(struct iphdr, protocol) : offsetof(struct ipv6hdr, nexthdr);
	__u8 protocol;

	if (bpf_skb_load_bytes(skb, off, &protocol, sizeof(protocol)))
		return false;
	return protocol == IPPROTO_ESP || protocol == IPPROTO_AH || protocol == IPPROTO_UDP;
}

struct tcp_sock {
	__u32 snd_una;	 // the first byte that the peer has not acknowledged
	__u32 write_seq; // after the last byte, or the FIN, that the process has written
	__u32 segs_in;
} __attribute__((preserve_access_index));

// Decides about an outgoing IPsec packet after the end. Its length proves nothing, because padding hides
// a few bytes. So the gate assumes that it carries all that the peer has not acknowledged. If that is
// nothing, the packet is a RST or a bare ACK. Otherwise a RST cannot be told from payload, and is lost.
static __always_inline int after_end_encrypted(struct bpf_sock *sk, struct tag *tag, __u64 now)
{
	struct tcp_sock *tp = bpf_skc_to_tcp_sock(sk);

	tag->reset_lost = 0;
	// connect(AF_UNSPEC) clears segs_in. The sequence numbers then say nothing about packets under way.
	if (tp && tp->segs_in) {
		__u32 from = tp->snd_una, pending = tp->write_seq - from;

		if (!pending) {
			count(GATE_RESET);
			return PASS;
		}
		if (in_goodbye(tag, now) && fits_goodbye(tag, from, pending)) {
			count(GATE_GOODBYE);
			return PASS;
		}
	}
	tag->reset_lost = 1;
	count(GATE_UNPARSED);
	return DROP;
}

// Decides about a packet after the end. A RST that carries payload (RFC 9293, 3.5.3 allows it) is
// like any other payload.
static __always_inline int after_end(struct __sk_buff *skb, const struct tag *tag, __u64 now, bool out, __u32 dropped)
{
	__u32 payload, off = tcp_offset(skb);
	struct tcphdr tcp;

	if (!off || bpf_skb_load_bytes(skb, off, &tcp, sizeof(tcp))) {
		count(GATE_UNPARSED);
		return DROP;
	}
	payload = skb->len - off - tcp.doff * 4;
	if (tcp.rst && !payload) {
		count(GATE_RESET);
		return PASS;
	}
	if (in_goodbye(tag, now) && (!payload || (out && fits_goodbye(tag, bpf_ntohl(tcp.seq), payload)))) {
		count(GATE_GOODBYE);
		return PASS;
	}
	if (now < tag->hold_until_boot_ns && tag->listens && !(out && payload))
		return PASS;
	count(dropped);
	return DROP;
}

static __always_inline int gate(struct __sk_buff *skb, bool out)
{
	__u64 left_ns, now = bpf_ktime_get_boot_ns();
	enum verdict verdict;
	struct bpf_sock *sk;
	struct tag *tag;

	sk = skb->sk ? bpf_sk_fullsock(skb->sk) : NULL;
	if (!sk) {
		count(GATE_NO_SOCKET);
		return PASS;
	}
	tag = bpf_sk_storage_get(&socks, sk, NULL, 0);
	if (!tag || !tag->number) {
		count(GATE_UNTAGGED);
		return PASS;
	}
	verdict = judge(tag, now, &left_ns);
	if (verdict == VERDICT_ALIVE)
		return PASS;
	if (out && is_ipsec(skb))
		return after_end_encrypted(sk, tag, now);
	return after_end(skb, tag, now, out, verdict - VERDICT_NO_SESSION + GATE_NO_SESSION);
}

SEC("cgroup_skb/ingress")
int gate_ingress(struct __sk_buff *skb)
{
	return gate(skb, false);
}

SEC("cgroup_skb/egress")
int gate_egress(struct __sk_buff *skb)
{
	return gate(skb, true);
}
