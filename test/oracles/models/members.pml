/* SPDX-License-Identifier: Apache-2.0 */

/*
 * A model of orders that pass over stopped members: promise.go and catchup.go in package standing.
 *
 * The promise: after an order has exited with 0, each member that serves has stored it.
 *
 * Node 0 gives one order. FIRST nodes are members, and the others can join. Nodes stop and return, and one can be
 * removed, also node 0. No step has to happen, which stands for all crashes and partitions. Two pairs of messages are one
 * step each: store and check, and announce and compare. A pause between them could only spread the order further.
 * A proxy process can be replaced at any time: replaced.go.
 * All nodes know of a removal at once. Sets of nodes are bits. Each #ifdef takes a rule out.
 */

#define me          _pid
#define BIT(i)      (1 << (i))
#define HAS(s, i)   ((s) >> (i) & 1)
#define SIZE(s)     (HAS(s, 0) + HAS(s, 1) + HAS(s, 2) + HAS(s, 3) + HAS(s, 4))
#define MOST(s, of) (2 * SIZE((s) & (of)) > SIZE(of))
#define FOUNDERS    (BIT(FIRST) - 1)

byte serving = FOUNDERS, joined = FOUNDERS, removed;
byte stopped;                 /* have published a promise; each does so once */
byte published[NODES];        /* the members in that promise */

/* On the disks. */
byte stored;                  /* have the order */
byte owing;                   /* have a promise to keep */
byte behind;                  /* have joined, and not caught up */
byte served = FOUNDERS;       /* have been ready; the start of an agent need not clear that */
byte knows[NODES] = FOUNDERS; /* members */
byte back[NODES];             /* members whose record after the promise this node has */

/* In the memory of a node that catches up. */
byte compared[NODES], witnesses[NODES], informed;

/* The order. */
byte checked;                 /* nodes that have answered the last round */
byte still[NODES];            /* of these, those that had the promise of a node as its latest record */
bit exited_zero;

#define CURRENT(j) (!HAS(owing | behind, j))
#ifdef MAJORITY_OF_TODAY
#define VOTERS(i) (knows[0] & ~removed)
#else
#define VOTERS(i) published[i]
#endif
#ifdef PROMISE_NAMES_NOBODY
#define ALL_KNOWN(i) true
#else
#define ALL_KNOWN(i) ((published[i] & ~knows[0] & ~removed) == 0)
#endif
#ifdef NO_MAJORITY
#define PASSED(i) (still[i] != 0 && ALL_KNOWN(i))
#else
#define PASSED(i) (MOST(still[i], VOTERS(i)) && ALL_KNOWN(i))
#endif
#define SETTLED(i) (!HAS(knows[0] & ~removed & ~checked, i) || PASSED((i) % NODES))

#ifdef REMOVED_COUNT_AS_COMPARED
#define KEPT (!HAS(owing, me) || !MOST(~witnesses[me] & ~BIT(me) & ~removed, published[me]))
#else
#define KEPT (!HAS(owing, me) || !MOST(~witnesses[me] & ~BIT(me), published[me]))
#endif
#define ALL_COMPARED ((knows[me] & ~removed & ~compared[me] & ~BIT(me)) == 0)
#define RUNS(j)      HAS(joined & ~removed, j)
#define CAN_ASK(j)   (RUNS(me) && !HAS(serving, me) && peer == 0 && j != me && RUNS(j) && HAS(knows[me], j))

hidden byte k;

inline announce(j) {
	back[j] = back[j] | (owing & BIT(me));
	knows[j] = knows[j] | BIT(me);
	knows[me] = knows[me] | knows[j]
}

inline compare(j) {
	stored = stored | HAS(stored, j) << me;
	compared[me] = compared[me] | BIT(j);
	witnesses[me] = witnesses[me] | (HAS(owing, me) && !HAS(behind, j)) << j;
#ifdef JOIN_AT_ANY_NODE
	informed = informed | (behind & BIT(me));
#else
	informed = informed | (behind & CURRENT(j) << me);
#endif
#ifdef COMPARE_BEFORE_ANNOUNCE
	peer = j + 1
#else
	announce(j)
#endif
}

active [NODES] proctype node() {
	byte peer; /* of the comparison under way, plus one */
end:	do
#if NODES > FIRST
	:: d_step { !HAS(joined, me) -> /* joins */
		joined = joined | BIT(me);
		behind = behind | BIT(me);
		knows[me] = knows[me] | BIT(me)
	}
#endif
	:: d_step { HAS(serving & STOPPING & ~stopped, me) -> /* stops */
		serving = serving & ~BIT(me);
		stopped = stopped | BIT(me);
#ifndef PROMISE_NOT_STORED
		owing = owing | BIT(me);
#endif
		published[me] = knows[me] & ~removed
	}
	:: d_step { CAN_ASK(0) -> compare(0) }
	:: d_step { CAN_ASK(1) -> compare(1) }
	:: d_step { CAN_ASK(2) -> compare(2) }
#if NODES > 3
	:: d_step { CAN_ASK(3) -> compare(3) }
#endif
#if NODES > 4
	:: d_step { CAN_ASK(4) -> compare(4) }
#endif
#ifdef COMPARE_BEFORE_ANNOUNCE
	:: d_step { peer != 0 ->
		announce(peer - 1);
		peer = 0
	}
#endif
	:: d_step { RUNS(me) && !HAS(serving, me) && peer == 0 && (ALL_COMPARED || KEPT && HAS(~behind | informed, me)) ->
		serving = serving | BIT(me);
		served = served | BIT(me);
		owing = owing & ~BIT(me);
		behind = behind & ~BIT(me);
		informed = informed & ~BIT(me);
		compared[me] = 0;
		witnesses[me] = 0
	}
	:: d_step { RUNS(me) && peer == 0 -> /* a new proxy process has only the disk */
#ifdef REPLACEMENT_IGNORES_PROMISE
		serving = serving & ~BIT(me) | served & ~behind & BIT(me);
#else
		serving = serving & ~BIT(me) | served & ~behind & ~owing & BIT(me);
#endif
		informed = informed & ~BIT(me);
		compared[me] = 0;
		witnesses[me] = 0
	}
	/* An operator removes a node. That must not be the only one that has heard of a new member. */
	:: d_step { HAS(REMOVABLE, me) && removed == 0 && (knows[me] & ~knows[0]) == 0 -> removed = BIT(me) }

#ifdef CHECK_BEFORE_STORE
	:: d_step { HAS(checked, me) -> stored = stored | BIT(me) }
#endif
	:: d_step { !exited_zero && RUNS(0) && RUNS(me) && HAS(knows[0] & ~checked, me) ->
#ifndef CHECK_BEFORE_STORE
		stored = stored | BIT(me);
#endif
		checked = checked | BIT(me);
		knows[0] = knows[0] | knows[me];
		for (k : 0 .. NODES - 1) {
			still[k] = still[k] | (k != me && HAS(stopped & ~back[me], k) && !HAS(behind, me)) << me
		}
		skip
	}
	:: d_step { me == 0 && RUNS(0) && !exited_zero && (checked & ~stored) == 0 &&
			SETTLED(0) && SETTLED(1) && SETTLED(2) && SETTLED(3) && SETTLED(4) ->
		exited_zero = true;
		checked = 0;
		for (k : 0 .. NODES - 1) {
			still[k] = 0
		}
		skip
	}
	:: d_step { HAS(serving & ~removed, me) -> assert(!exited_zero || HAS(stored, me)) }
	od
}
