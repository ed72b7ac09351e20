/* SPDX-License-Identifier: Apache-2.0 */

/*
 * A model of the majority that strict services need: partition.go in package replication.
 *
 * The promises: from three nodes on, only one side of a partition serves. Of two nodes, one still serves after it saw
 * the other stop.
 *
 * Nodes stop cleanly, start, and change sides at any time. A node only sees what happens on its own side. The model
 * shows the state after strict_after has passed. Sets of nodes are bits. Each #ifdef takes a rule out.
 */

#define me        _pid
#define BIT(i)    (1 << (i))
#define HAS(s, i) ((s) >> (i) & 1)
#define SIZE(s)   (HAS(s, 0) + HAS(s, 1) + HAS(s, 2) + HAS(s, 3))
#define ALL       (BIT(NODES) - 1)

byte running = ALL;
byte far;         /* the nodes on the other side of the partition */
byte left[NODES]; /* the nodes that this one saw stop, and hasn't seen since */
bit one_side_serves = true, survivor_serves = true;

#define REACHED(i) (running & (HAS(far, i) -> far : ~far))

#if defined(STOPPED_DO_NOT_COUNT) || (NODES < 3 && !defined(STOPPED_COUNT_AT_TWO))
#define VOTERS(i) (ALL & ~left[i] | REACHED(i))
#else
#define VOTERS(i) ALL
#endif

#ifdef HALF_IS_ENOUGH
#define SERVES(i) (HAS(running, i) && 2 * SIZE(REACHED(i)) >= SIZE(VOTERS(i)))
#else
#define SERVES(i) (HAS(running, i) && 2 * SIZE(REACHED(i)) > SIZE(VOTERS(i)))
#endif

hidden byte k;

active [NODES] proctype node() {
end:	do
	:: d_step { HAS(running, me) -> /* stops */
		for (k : 0 .. 1) { /* one witness for each side is enough, and keeps the search small */
			left[k] = left[k] | (k != me && HAS(REACHED(me), k)) << me
		}
		running = running & ~BIT(me)
	}
	:: d_step { running = running | BIT(me) }
	:: d_step { HAS(running, me) -> left[me] = left[me] & ~REACHED(me) }
	:: d_step { me != 0 -> far = far ^ BIT(me) }
#if NODES < 3
	:: d_step { HAS(running, me) && left[me] != 0 -> survivor_serves = SERVES(me); assert(survivor_serves) }
#else
	:: d_step { HAS(far, me) -> one_side_serves = !(SERVES(0) && SERVES(me)); assert(one_side_serves) }
#endif
	od
}
