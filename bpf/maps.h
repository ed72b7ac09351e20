// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
// The maps. Sizes are defaults; user space may change them at load.
#pragma once

#include <linux/bpf.h>
#include <bpf/bpf_helpers.h>

#include "types.h"

// Only the enforcer process has descriptors of the maps. The proxy process uses requests.h.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 65536);
	__type(key, __u64);
	__type(value, struct session);
} sessions SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_SK_STORAGE);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, int);
	__type(value, struct tag);
} socks SEC(".maps");

// One value, CLOCK_BOOTTIME in ns: every connection that was tagged before it has ended.
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u64);
} cutoff SEC(".maps");

// One value, not zero if the next sweep may have work. Only the enforcer process clears it.
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} sweep_wanted SEC(".maps");

static __always_inline void want_sweep(void)
{
	__u32 zero = 0, *wanted = bpf_map_lookup_elem(&sweep_wanted, &zero);

	if (wanted)
		*wanted = 1;
}

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, GATE_STATS);
	__type(key, __u32);
	__type(value, __u64);
} gate_stats SEC(".maps");
