// SPDX-License-Identifier: Apache-2.0

// When a node may end a session for lack of news: agent/cluster/replication/informed.go and internal/session/suspend.go.
//
// A user works at node 0, and may stop at any time. Revalidation is the same, with the tokens at node 0. There is one
// outage, which may last for good: the last node is cut off or frozen, or all links fail. A tick is longer than the
// silence that a node tolerates, and as long as the wait of a new majority. Links return one by one within a tick.
//
// NODES is 2 to 4. Each other name in an #ifdef is a deliberate fault.

#define TIMEOUT 2
#define TICKS 6
#define LAST (NODES - 1)
#define PAIR(a, b) ((a) < (b) -> (a) * NODES + (b) : (b) * NODES + (a))
#define EACH_PAIR for (i : 0 .. LAST) { for (j : i + 1 .. LAST) {
#define DONE } }

mtype = { before, one, frozen, all, after, heard, answers, silent };

mtype outage = before;
mtype link[NODES * NODES] = heard;
byte now, used;               // the true time of the last activity
byte known[NODES];            // the last activity that a node knows
bool ended[NODES];
bool regrouped[NODES] = true;
bool thawed;                  // the last node has not counted its peers since it was frozen
bool looks_stopped;           // the last node believes that the others are stopped
byte i, j, peers;
bool majority;

inline merge(a, b) {
	known[a] = (known[a] > known[b] -> known[a] : known[b]);
	known[b] = known[a];
	ended[a] = ended[a] || ended[b];
	ended[b] = ended[a]
}

// decide is one check of the session at node i.
inline decide() {
	peers = 0;
	for (j : 0 .. LAST) {
#ifdef NO_COMPARISON
		peers = peers + (i != j && link[PAIR(i, j)] != silent)
#else
		peers = peers + (i != j && link[PAIR(i, j)] == heard)
#endif
	}
#ifdef STOPPED_ARE_HEARD
	peers = (i == LAST && looks_stopped -> LAST : peers);
#endif
#ifdef NO_EXPIRY
	peers = (i == LAST && thawed -> LAST : peers);
#endif

#if defined(HALF_IS_ENOUGH)
	majority = 2 * (peers + 1) >= NODES;
#elif defined(WAIT_FOR_ALL)
	majority = peers == LAST;
#else
	majority = 2 * (peers + 1) > NODES;
#endif
#ifdef NO_REGROUPING
	regrouped[i] = majority;
#else
	regrouped[i] = majority && (regrouped[i] || peers == LAST);
#endif

	ended[i] = ended[i] || (regrouped[i] && now >= known[i] + TIMEOUT);
	assert(!ended[i] || now >= used + TIMEOUT) // no end comes early
}

// all_decide runs after each change, because an earlier check can only know less.
inline all_decide() {
	for (i : 0 .. LAST) {
		if
		:: i == LAST && outage == frozen
		:: else -> decide()
		fi
	}
	thawed = false
}

active proctype cluster() {
	byte returning; // steps that the links still have to take
	bool on_time;

end:	do
	:: atomic { now < TICKS && returning == 0 ->
		now++;
		if
		:: !ended[0] && now < known[0] + TIMEOUT -> used = now; known[0] = now
		:: skip
		fi;
		EACH_PAIR
			if
			:: link[PAIR(i, j)] == heard -> merge(i, j)
			:: else
			fi
		DONE
		all_decide();

		// No node admits an idle session, and a majority has ended it.
		for (i : 0 .. LAST) {
			on_time = ended[i] || outage == all || ((outage == one || outage == frozen) && (i == LAST || NODES == 2));
			assert(now < used + TIMEOUT || (on_time && now >= known[i] + TIMEOUT))
		}
	}
	:: atomic { outage == before ->
		if
		:: outage = one
		:: outage = one; looks_stopped = NODES > 2 // one of two does not serve again without the other
		:: outage = frozen
		:: outage = all
		fi;
		EACH_PAIR
			link[PAIR(i, j)] = (j == LAST || outage == all -> silent : heard)
		DONE
	}
	:: atomic { outage != before && outage != after ->
		thawed = outage == frozen;
		looks_stopped = false;
		returning = (outage == all -> NODES * LAST : 2 * LAST);
		outage = after;
		all_decide()
	}
	:: atomic { returning > 0 ->
		select (i : 0 .. LAST);
		select (j : 0 .. LAST);
		if
		:: i < j && link[PAIR(i, j)] == silent -> link[PAIR(i, j)] = answers; returning--
		:: i < j && link[PAIR(i, j)] == answers -> link[PAIR(i, j)] = heard; returning--; merge(i, j)
		:: else
		fi;
		all_decide()
	}
	od
}
