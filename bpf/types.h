// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
// Types that user space and the programs share. bpf2go generates the Go types from them.
#pragma once

#include <linux/types.h>

// Identifies a session for `curfew kill --local`.
struct label {
	__u8 session_id[16];
	__u8 subject[128]; // NUL-terminated, cut if longer
};

// One session on this host. The key is its number.
struct session {
	__u64 deadline_boot_ns; // CLOCK_BOOTTIME
	__u64 opened_boot_ns;	// older tags belong to an earlier session with this number
	struct label label;
};

// The tag of a relayed connection's socket. Only the BPF programs write it. It is set once, and stays
// until the kernel frees the socket.
struct tag {
	__u64 number;		// of the session; 0: not tagged yet
	__u64 deadline_boot_ns; // the connection's own, 0 if it has none; see move_socket
	__u64 tagged_boot_ns;
	__u64 hold_until_boot_ns;    // the end of the hold, 0 before REQUEST_HOLD
	__u64 goodbye_until_boot_ns; // the end of the goodbye, 0 before REQUEST_GOODBYE
	union {
		__u32 goodbye_from; // client: the first TCP sequence number of the goodbye
		__u32 listens;	    // upstream: it receives during its hold
	};
	__u8 leg;
	__u8 armed; // unused; without it, pinned maps would no longer fit
	__u8 made;  // by socket(2): it listens, or has called its peer. Others were accepted.
	__u8 reset_lost; // the gate has dropped the last IPsec packet, which may have been the RST
};

// Requests of the proxy process, see requests.h.
enum request_kind {
	REQUEST_OPEN = 1,
	REQUEST_MOVE,
	REQUEST_RELABEL,
	REQUEST_END,
	REQUEST_END_ALL,
	REQUEST_TAG,
	REQUEST_GOODBYE,
	REQUEST_HOLD,
	REQUEST_MOVE_SOCKET,
};

// The option value of a request. Fields that a kind does not use are ignored.
struct request {
	__u64 number;
	__u64 deadline_boot_ns;
	struct label label;
	__u8 leg;
	__u8 listens;
	__u8 pad[6];
};

enum verdict {
	VERDICT_ALIVE,
	VERDICT_NO_SESSION,	 // the session has ended: its entry is gone, or all were ended
	VERDICT_SESSION_OVER,	 // past the session's deadline
	VERDICT_CONNECTION_OVER, // past the connection's own
	VERDICT_GOODBYE,	 // it has ended, and the client is being told
};

// The output of the iterators for a socket. `curfew kill --local` of another version reads it: keep
// the layout, and add no verdict.
struct record {
	__u64 cookie;
	__u64 number;
	__u8 local_addr[16];
	__u8 remote_addr[16];
	__u16 local_port;
	__u16 remote_port;
	__u8 leg;
	__u8 verdict;
	__u8 armed; // unused; the programs that 324844d4 has pinned write this layout
	__u8 held; // the sweep spares the socket, see hold_upstream
	__s32 result; // of bpf_sock_destroy: 0 or -errno; 1 if it was not called
	__u32 interface; // to which the socket is bound, or 0
};

// Index into gate_stats. Packets of live sessions are not counted.
enum gate_stat {
	GATE_NO_SOCKET,	      // passed: without a full socket (SYN cookies, TIME_WAIT)
	GATE_UNTAGGED,	      // passed: not a relayed connection
	GATE_RESET,	      // passed: a RST without payload after the end, so that peers notice it
	GATE_GOODBYE,	      // passed: part of a goodbye, see gate.h
	GATE_NO_SESSION,      // dropped
	GATE_SESSION_OVER,    // dropped
	GATE_CONNECTION_OVER, // dropped
	GATE_UNPARSED,	      // dropped after the end: not a valid TCP segment
	GATE_STATS,
};
