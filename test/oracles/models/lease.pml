/* SPDX-License-Identifier: Apache-2.0 */

/*
 * A model of an order that passes over a silent strict member: lease.go and witness.go in package standing.
 *
 * The promise: after the order has exited with 0, the member serves only if it has stored the order.
 *
 * The processes are the other nodes. The member changes its terms once, from OLD to NEW, as after a join, a removal or
 * a reload. Terms are sets of other nodes, as bits; 0 means no lease. Time is a step in which a grant runs out: for the
 * member first, and for the witness later. No step has to happen. Each #ifdef takes a rule out.
 *
 * With FROM_TWO, the member has only services without "partition". It begins in a cluster of two without a lease. A third
 * node joins, which gives it the terms OLD, and is removed again, which gives it none. Two more promises apply: the
 * survivor of two serves, and one of three that has a lease and no grant does not.
 */

#define me          _pid
#define BIT(i)      (1 << (i))
#define HAS(s, i)   ((s) >> (i) & 1)
#define SIZE(s)     (HAS(s, 0) + HAS(s, 1) + HAS(s, 2) + HAS(s, 3))
#define MOST(s, of) (2 * SIZE((s) & (of)) > SIZE(of) + 1) /* the member itself is one more */

/* The member. */
#ifdef FROM_TWO
byte old, offered;             /* the terms that bind it */
byte others = 1;               /* the other nodes that it knows */
bit has_grown, survivor_serves = true;
#else
byte old = OLD, offered = OLD;
#endif
byte granted, told;            /* live grants; of these, those of nodes with the offered terms */
bit learnt;                    /* it has the order */

/* The witnesses. */
byte has[NODES];               /* terms */
byte fresh;                    /* have not waited long enough to testify */
byte stored, for_old, for_new; /* have the order; have testified about these terms */
bit exited_zero;

#define LEASED (!MOST(~granted, old) && !MOST(~granted, offered))
#ifdef AVAILABLE_AT_REMOVAL
#define SERVES (LEASED || SIZE(others) < 2)
#else
#define SERVES LEASED
#endif

/* The timer of strict.go. It can be late, so no order relies on it. A grant stands for an answer. */
#ifdef STRICT_AT_TWO
#define SUSPENDED (2 * SIZE(granted & others) < SIZE(others))
#else
#define SUSPENDED (SIZE(others) >= 2 && 2 * SIZE(granted & others) < SIZE(others))
#endif

#ifdef ONE_WITNESS
#define PASSED (for_old | for_new)
#else
#define PASSED (MOST(for_old, OLD) || MOST(for_new, NEW))
#endif

inline hear() {
	has[me] = offered;
	fresh = fresh | BIT(me)
}

active [NODES] proctype witness() {
end:	do
	:: d_step { hear() } /* and the answer is lost */
	:: d_step { hear();
#ifndef GRANT_WITHOUT_COMPARISON
		learnt = learnt || !HAS(granted, me) && HAS(stored, me);
#endif
		granted = granted | BIT(me);
		told = told | BIT(me)
	}
	:: d_step { granted = granted & ~BIT(me); told = told & granted }
	:: d_step { !HAS(granted, me) -> fresh = fresh & ~BIT(me) }
	:: d_step { has[me] = 0; told = told | granted & BIT(me) } /* it stops */
	:: d_step { stored = stored | BIT(me) }
#ifdef TESTIFY_BEFORE_STORE
	:: d_step { !HAS(fresh, me) && has[me] != 0 ->
#else
	:: d_step { HAS(stored & ~fresh, me) && has[me] != 0 ->
#endif
		for_old = for_old | (has[me] == OLD) << me;
		for_new = for_new | (has[me] == NEW) << me
	}
	od
}

active proctype member() {
end:	do
#ifdef FROM_TWO
	:: d_step { !has_grown -> has_grown = true; others = OLD }
	:: d_step { others == OLD && offered == 0 && !MOST(~granted, OLD) -> old = OLD; offered = OLD; told = 0 }
	:: d_step { others == OLD -> others = 1 } /* the removed node may not know that, and still testifies */
	:: d_step { others == 1 && offered == OLD -> offered = NEW; told = 0 }
	:: d_step { others == 1 && old == 0 -> survivor_serves = SERVES && !SUSPENDED; assert(survivor_serves) }
	:: d_step { others == OLD && offered == OLD && granted == 0 -> assert(!SERVES && SUSPENDED) }
#else
	:: d_step { offered == OLD -> offered = NEW; told = 0 }
#endif
#ifdef OLD_TERMS_DROPPED
	:: d_step { old = offered }
#else
	:: d_step { !MOST(~told, old) -> old = offered }
#endif
#ifdef REPLACEMENT_ASSUMES_GRANTS
	:: d_step { granted = old | offered }
#else
	:: d_step { granted = 0; told = 0 } /* its proxy process is replaced, and is ready without a comparison */
#endif
#ifdef TERMS_NOT_STORED
	:: d_step { old = 0; offered = 0 }
#endif
	:: d_step { PASSED && ((for_old | for_new) & ~stored) == 0 -> exited_zero = true }
	:: d_step { SERVES -> assert(!exited_zero || learnt) }
	od
}
