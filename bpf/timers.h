// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
// The TCP timers of relayed sockets. They never enforce a deadline: a short TCP_USER_TIMEOUT also ends a
// connection whose peer merely stops reading for a while, and sends it no reset.
// bpf_setsockopt in iter/tcp: kernel 5.15.
#pragma once

#include "maps.h"

#define SOL_SOCKET 1
#define SO_KEEPALIVE 9
#define SOL_TCP 6
#define TCP_KEEPIDLE 4
#define TCP_KEEPINTVL 5
#define TCP_KEEPCNT 6
#define TCP_USER_TIMEOUT 18

#define SECOND 1000000000ULL

// The probes keep firewalls open. The user timeout is tcpstate.MaxPause, and overrides their number: the
// proxy process decides when a silent peer is gone.
static __always_inline long relax_timers(void *sk)
{
	int on = 1;
	int idle = 15;	  // seconds
	int interval = 5; // seconds
	int probes = 3;
	int timeout = 24 * 3600 * 1000; // milliseconds
	long err;

	err = bpf_setsockopt(sk, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on));
	err |= bpf_setsockopt(sk, SOL_TCP, TCP_KEEPIDLE, &idle, sizeof(idle));
	err |= bpf_setsockopt(sk, SOL_TCP, TCP_KEEPINTVL, &interval, sizeof(interval));
	err |= bpf_setsockopt(sk, SOL_TCP, TCP_KEEPCNT, &probes, sizeof(probes));
	err |= bpf_setsockopt(sk, SOL_TCP, TCP_USER_TIMEOUT, &timeout, sizeof(timeout));
	return err;
}
