// SPDX-License-Identifier: Apache-2.0
//
// This Spin model describes what the nodes of a cluster know about sessions, and what they promise.
// models_test.go verifies it. The test also breaks rules (-D), and Spin must then find a fault.
//
//	here                 there
//	merge                session.Merge, and Table.Merge for unknown sessions
//	create, supersede    Table.Create with Session.Supersedes; takeOverLocked, supersededBy
//	revoke               Table.End, EndAll
//	raise                Table.Raise
//	shorten              nothing yet: Table.Merge of a record with an earlier deadline
//	tick                 Table.Run: deadlines expire
//	forget               Table.lookAtEndedLocked: the end of the retention
//	persist              store.Save, and then the ACK of agent/cluster/replication or the answer to a kill
//	crash, restart       store.Load; the agent refuses all users until "synced"
//	stop, exit_zero      Node.Leave; Node.KilledNodes and the verdict of curfew kill
//	back_up, restore     a copy of the state directory; store.checkMark
//	sent, RECEIVE        STATE messages of agent/cluster/replication, with retransmissions and gossip
//	Link                 anti-entropy: exchange between two running nodes, recover after a restart
//
// The network is the set of all messages that were ever sent. Each can arrive at any node, in any order, at any time,
// several times or never. A node sends its changes at once, even before they are durable.
//
// Time is 0..END. "now" is the slowest clock. Other clocks are up to SKEW ahead. A node accepts by the slowest clock and
// forgets by the fastest one, so no real node is safer than the model.
//
// The model leaves out details without influence on these promises: idle timeouts (an idle end is a revocation); the user,
// reason and time of an end; digests (they only find differences); the origins of clocks; trust; a second cutoff. The
// store is written as a whole. Answers take no time, because a late answer equals an earlier one. Session 0 starts on node
// 0, as all nodes are alike. Session 1, if it exists, supersedes session 0.
// Lost messages are enough to model partitions for safety. For liveness (LIVENESS), links fail and recover, and time stands
// still. Otherwise the deadline would end the session before the revocation arrives.
//
// Promises:
//	1  after a node has acknowledged a revocation, the session is never alive there again
//	2  after the earliest deadline that a node has acknowledged, the session is never alive there again
//	3  a restarted node accepts no session before a round of anti-entropy, and then none that its peer has revoked
//	4  an acknowledged revocation reaches every node that stays connected, also through other nodes; a restarted node
//	   accepts sessions again
//	5  with KILL_REACHES_SUPERSEDED: after a node has acknowledged the end of a session, the superseded session is not alive
//	   there either. This needs TOMBSTONE_NAMES_SUPERSEDED: a tombstone without Record.Supersedes cannot end the old
//	   session where the new one is still unknown.
//	6  with STOPS: after a kill has exited with 0, the session is never alive on any node. Nodes stop in order, start with
//	   or without start_alone, and are restored from backups. A restore voids the promises of its node, and takes longer
//	   than a message or a kill is under way.
//	7  with STOPS and CUTOFF: the cutoff stands for a lock. After it has exited with 0, every node that accepts sessions has
//	   it. This needs restores of one node at a time. An unlock is another cutoff, and is left out.

#ifndef NODES
#define NODES 3
#endif
#ifndef SESSIONS
#define SESSIONS 1
#endif
#define LINKS (NODES * (NODES - 1) / 2) // for two or three nodes: each link connects a node and the next one

#define SKEW      1 // largest difference between clocks
#define RETENTION 1 // how long nodes remember an ended session after its deadline; at least the change by SHORTEN
#define LONGEST   2 // latest deadline
#define END       3 // end of time
#define INFINITY  4

// These are the states of a session at a node. over and dead depend on their order.
#define NONE      0
#define LIVE      1
#define ENDED     2 // its deadline has passed
#define REVOKED   3
#define TOMBSTONE 4 // revoked; the node knows nothing else about the session

#define over(state) ((state) >= ENDED)
#define dead(state) ((state) >= REVOKED)
#define at(node, session) ((node) * SESSIONS + (session))
#define earlier(a, b) ((a) < (b) -> (a) : (b))

// ---- Mutants: each macro breaks one rule.

#ifdef GC_BEFORE_DEADLINE
#define FORGET_AT(deadline) 0
#else
#ifdef GC_WITHOUT_RETENTION
#define FORGET_AT(deadline) ((deadline) + SKEW)
#else
#ifdef GC_AT_DEADLINE
#define FORGET_AT(deadline) (deadline)
#else
#define FORGET_AT(deadline) ((deadline) + SKEW + RETENTION)
#endif
#endif
#endif

#ifdef CREATE_AFTER_DEADLINE
#define IN_TIME(deadline) true
#else
#define IN_TIME(deadline) (now < (deadline))
#endif

// A node accepts the end of an unknown session until this time. The deadline is enough (Table.Merge) if all records have
// the same one.
#if defined(SHORTEN) && !defined(TOMBSTONE_REFUSED_AT_DEADLINE)
#define TOMBSTONE_UNTIL(deadline) ((deadline) + RETENTION)
#else
#define TOMBSTONE_UNTIL(deadline) (deadline)
#endif

#ifdef DEADLINE_MAX
#define merged(a, b) ((a) > (b) -> (a) : (b))
#else
#define merged(a, b) earlier(a, b)
#endif

#ifdef LAST_WRITER_WINS
#define merged_state(ours, theirs) (theirs)
#else
#define merged_state(ours, theirs) (dead(ours) || dead(theirs) -> (ours == TOMBSTONE && theirs == TOMBSTONE -> TOMBSTONE : REVOKED) : ours)
#endif

#ifdef ONLY_SYNCED_ANSWER
#define answers(node) synced[node]
#else
#define answers(node) true
#endif

#ifdef KILL_SKIPS_STOPPED
#define done_at(node) (promised[at(node, 0)] == 0 || has_left[node])
#else
#define done_at(node) (promised[at(node, 0)] == 0)
#endif

#ifdef RESTORE_UNNOTICED
#define noticed(node) false
#else
#define noticed(node) marked[node]
#endif

#ifdef RESTORED_STARTS_ALONE
#define may_start_alone(node) true
#else
#define may_start_alone(node) (!behind[node])
#endif

// ---- State.

byte now;
byte sent[SESSIONS];      // messages of CREATE and REVOKE
bit cutoff_sent;

byte state[NODES * SESSIONS], deadline[NODES * SESSIONS]; // in memory
bit cutoff[NODES];     // a cutoff of session 0's user, later than the session
byte stored_state[NODES * SESSIONS], stored_deadline[NODES * SESSIONS];
bit stored_cutoff[NODES];

bit up[NODES] = true, synced[NODES] = true;
bit cut[LINKS];

#ifdef STOPS
bit created, exited_zero;
bit has_left[NODES];                              // stopped in order: the other nodes know that it serves nobody
byte backup_state[NODES], backup_deadline[NODES]; // of session 0
bit marked[NODES];                                // the mark is higher than the count of ends in the backup
bit backup_cutoff[NODES], lock_confirmed;
bit behind[NODES];                                // restored, without a round of anti-entropy since: cluster.NoteBehind
#define unborn (!created)
#else
#define unborn (!sent[0])
#endif

// Only the properties use these variables.
byte promised[NODES * SESSIONS] = INFINITY; // by a node's acknowledgement: the session is not alive from this time on; 0: never alive
bit owes[NODES];                 // restarted, without a round of anti-entropy since

hidden byte j, k, q, was_state, was_deadline; // temporary values within an event

#define CREATE(deadline) (1 << ((deadline) - 1))
#define REVOKE(deadline) (4 << ((deadline) - 1))

#define alive(node, session) (up[node] && synced[node] && state[at(node, session)] == LIVE)

inline check() {
	for (k : 0 .. NODES * SESSIONS - 1) {
		assert(!alive(k / SESSIONS, k % SESSIONS) || promised[k] != 0);      // 1, 5
		assert(!alive(k / SESSIONS, k % SESSIONS) || now < promised[k]);     // 2
		assert(!alive(k / SESSIONS, k % SESSIONS) || now < LONGEST);         // 2, without an acknowledgement
		assert(!(up[k / SESSIONS] && synced[k / SESSIONS] && owes[k / SESSIONS])) // 3
	}
#ifdef STOPS
	for (k : 0 .. NODES - 1) {
		assert(!exited_zero || !alive(k, 0));                       // 6
		assert(!lock_confirmed || !(up[k] && synced[k]) || cutoff[k]) // 7
	}
#endif
	skip // a d_step cannot end with a loop
}

// ---- Changes of a node's state. They run inside d_step.

inline acknowledge(n) {
	for (k : at(n, 0) .. at(n, SESSIONS - 1)) {
		if
		:: dead(state[k]) -> promised[k] = 0
		:: !dead(state[k]) && state[k] != NONE -> promised[k] = earlier(promised[k], deadline[k])
		:: else
		fi
	}
	if
	:: cutoff[n] -> promised[at(n, 0)] = 0
	:: else
	fi
#if SESSIONS == 2
	if
	:: state[at(n, 1)] != NONE && state[at(n, 1)] != TOMBSTONE -> promised[at(n, 0)] = 0
	:: else
	fi
#ifdef KILL_REACHES_SUPERSEDED
	if
	:: dead(state[at(n, 1)]) -> promised[at(n, 0)] = 0
	:: else
	fi
#endif
#endif
}

// write saves the state of node n.
inline write(n) {
#ifdef NOT_DURABLE
	skip
#else
#ifdef STOPS
	marked[n] = marked[n] || dead(state[at(n, 0)]) && !dead(stored_state[at(n, 0)]) || cutoff[n] != stored_cutoff[n];
#endif
	for (k : at(n, 0) .. at(n, SESSIONS - 1)) {
		stored_state[k] = (state[k] == ENDED -> LIVE : state[k]); // the next start finds the expired deadline
		stored_deadline[k] = deadline[k]
	}
	stored_cutoff[n] = cutoff[n]
#endif
}

// settle applies the consequences of a change on node n and sends the change.
inline settle(n) {
#if SESSIONS == 2
	if
	:: state[at(n, 1)] != NONE && state[at(n, 1)] != TOMBSTONE && state[at(n, 0)] == LIVE -> state[at(n, 0)] = REVOKED
	:: else
	fi;
#endif
	if
	:: cutoff[n] && state[at(n, 0)] == LIVE -> state[at(n, 0)] = REVOKED
	:: else
	fi;
	for (k : 0 .. SESSIONS - 1) {
		if
		:: state[at(n, k)] == LIVE -> sent[k] = sent[k] | CREATE(deadline[at(n, k)])
		:: dead(state[at(n, k)]) -> sent[k] = sent[k] | REVOKE(deadline[at(n, k)])
		:: else
		fi
	}
#ifdef ACKNOWLEDGE_BEFORE_DURABLE
	acknowledge(n)
#endif
}

// merge merges another node's state of session s.
inline merge(n, s, its_state, its_deadline) {
	q = at(n, s);
	if
	:: its_state == NONE
	:: its_state != NONE && state[q] == NONE ->
		if
		:: dead(its_state) && now < TOMBSTONE_UNTIL(its_deadline) ->
			state[q] = its_state;
			deadline[q] = its_deadline
		:: !dead(its_state) && IN_TIME(its_deadline) ->
			state[q] = LIVE;
			deadline[q] = its_deadline
		:: else
		fi
	:: its_state != NONE && state[q] != NONE ->
		state[q] = merged_state(state[q], its_state);
		deadline[q] = merged(deadline[q], its_deadline);
		if
		:: state[q] == LIVE && deadline[q] <= now -> state[q] = ENDED
		:: else
		fi
	fi
}

#define differ(a, b) (cutoff[a] != cutoff[b] || differs(a, b, 0) || differs(a, b, SESSIONS - 1))
#define differs(a, b, s) (state[at(a, s)] != state[at(b, s)] || deadline[at(a, s)] != deadline[at(b, s)])

// clear deletes the state in memory.
inline clear(n) {
	for (k : at(n, 0) .. at(n, SESSIONS - 1)) {
		state[k] = NONE;
		deadline[k] = 0
	}
	cutoff[n] = false
}

// acknowledge_one acknowledges a message without news. The node's state must be durable.
inline acknowledge_one(n, s, its_state, its_deadline) {
	if
	:: dead(its_state) -> promised[at(n, s)] = 0
	:: else -> promised[at(n, s)] = earlier(promised[at(n, s)], its_deadline)
	fi
}

// ---- Events. Each is atomic.

// The content of a tombstone matters only for a session that supersedes another one.
#if SESSIONS == 2 && !defined(TOMBSTONE_NAMES_SUPERSEDED)
#define end_of(session) ((session) == 1 -> TOMBSTONE : REVOKED)
#else
#define end_of(session) REVOKED
#endif

inline receive(n, s, its_state, its_deadline) {
	was_state = state[at(n, s)];
	was_deadline = deadline[at(n, s)];
	merge(n, s, its_state, its_deadline);
	if
	:: state[at(n, s)] != was_state || deadline[at(n, s)] != was_deadline -> settle(n)
	:: else ->
		if
		:: state[at(n, s)] == NONE && dead(its_state) -> acknowledge_one(n, s, its_state, its_deadline) // no state to save
#ifdef DUPLICATE_ACKNOWLEDGED_AT_ONCE
		:: state[at(n, s)] != NONE -> acknowledge_one(n, s, its_state, its_deadline)
#endif
		:: else
		fi
	fi;
	check()
}

inline receive_cutoff(n) {
	cutoff[n] = true;
	settle(n);
	check()
}

inline create(n, s, d) {
#ifdef STOPS
	created = true;
#endif
	state[at(n, s)] = LIVE;
	deadline[at(n, s)] = d;
	settle(n);
	check()
}

inline revoke(n, s) {
	state[at(n, s)] = REVOKED;
	settle(n);
	check()
}

inline shorten(n, s, d) {
	deadline[at(n, s)] = d;
	settle(n);
	check()
}

inline forget(n, s) {
	state[at(n, s)] = NONE;
	deadline[at(n, s)] = 0;
	check()
}

// persist saves the state and then sends the acknowledgements.
inline persist(n) {
	write(n);
	acknowledge(n);
	check()
}

inline crash(n) {
	clear(n);
	up[n] = false;
	synced[n] = false
}

inline restart(n) {
	for (k : at(n, 0) .. at(n, SESSIONS - 1)) {
		state[k] = (stored_state[k] == LIVE && stored_deadline[k] <= now -> ENDED : stored_state[k]);
		deadline[k] = stored_deadline[k]
	}
	cutoff[n] = stored_cutoff[n];
	up[n] = true;
	owes[n] = true;
#ifdef STOPS
	has_left[n] = false;
#endif
#ifdef RESTART_WITHOUT_ANTI_ENTROPY
	synced[n] = true;
#endif
	check()
}

#ifdef STOPS
inline stop(n) {
	crash(n);
	has_left[n] = true
}

inline start_alone(n) {
	restart(n);
	synced[n] = true;
	owes[n] = false;
	check()
}

inline exit_zero() {
	exited_zero = true;
	check()
}

inline back_up(n) {
	backup_state[n] = stored_state[at(n, 0)];
	backup_deadline[n] = stored_deadline[at(n, 0)];
	backup_cutoff[n] = stored_cutoff[n];
	marked[n] = false
}

// restore replaces the state on the disk of a node that is down. It includes what the next start does about that.
inline restore(n) {
	stored_state[at(n, 0)] = (noticed(n) -> NONE : backup_state[n]);
	stored_deadline[at(n, 0)] = (noticed(n) -> 0 : backup_deadline[n]);
	stored_cutoff[n] = backup_cutoff[n];
	behind[n] = noticed(n);
	promised[at(n, 0)] = INFINITY;
	sent[0] = 0
}
#endif

// recover is the first round of anti-entropy of node n after a restart. It merges and saves the state of peer. The node then
// accepts sessions again.
inline recover(n, peer) {
	for (j : 0 .. SESSIONS - 1) {
		merge(n, j, state[at(peer, j)], deadline[at(peer, j)])
	}
	cutoff[n] = cutoff[n] || cutoff[peer];
	settle(n);
	write(n);
	acknowledge(n);
	for (j : 0 .. SESSIONS - 1) {
		promised[at(n, j)] = (dead(state[at(peer, j)]) -> 0 : promised[at(n, j)])
	}
	synced[n] = true;
	owes[n] = false;
#ifdef STOPS
	behind[n] = false;
#endif
	check()
}

// exchange is a round of anti-entropy between two running nodes.
inline exchange(a, b) {
	for (j : 0 .. SESSIONS - 1) {
		merge(a, j, state[at(b, j)], deadline[at(b, j)]);
		merge(b, j, state[at(a, j)], deadline[at(a, j)])
	}
	cutoff[a] = cutoff[a] || cutoff[b];
	cutoff[b] = cutoff[a];
	settle(a);
	settle(b);
	check()
}

inline tick() {
	now++;
	for (k : 0 .. NODES * SESSIONS - 1) {
		state[k] = (state[k] == LIVE && deadline[k] <= now -> ENDED : state[k])
	}
	check()
}

// ---- Processes.

#define unsaved(n, s) (stored_state[at(n, s)] != (state[at(n, s)] == ENDED -> LIVE : state[at(n, s)]) || stored_deadline[at(n, s)] != deadline[at(n, s)])

#define OF_SESSION(s) \
	:: d_step { up[me] && (sent[s] & CREATE(1)) -> receive(me, s, LIVE, 1) } \
	:: d_step { up[me] && (sent[s] & CREATE(2)) -> receive(me, s, LIVE, 2) } \
	:: d_step { up[me] && (sent[s] & REVOKE(1)) -> receive(me, s, end_of(s), 1) } \
	:: d_step { up[me] && (sent[s] & REVOKE(2)) -> receive(me, s, end_of(s), 2) } \
	:: d_step { up[me] && state[at(me, s)] == LIVE -> revoke(me, s) } \
	:: d_step { up[me] && over(state[at(me, s)]) && now + SKEW >= FORGET_AT(deadline[at(me, s)]) -> forget(me, s) } \
	:: d_step { up[me] && unsaved(me, s) -> persist(me) }

active [NODES] proctype Node() {
	byte me = _pid;
	do
	:: d_step { me == 0 && up[0] && synced[0] && unborn && now < LONGEST -> create(0, 0, LONGEST) }
	OF_SESSION(0)
#if SESSIONS == 2
	:: d_step { up[me] && synced[me] && state[at(me, 0)] == LIVE && !sent[1] && now < 1 -> create(me, 1, 1) }
	:: d_step { up[me] && synced[me] && state[at(me, 0)] == LIVE && !sent[1] && now < 2 -> create(me, 1, 2) }
	OF_SESSION(1)
#endif
#ifdef SHORTEN
	:: d_step { up[me] && state[at(me, 0)] == LIVE && deadline[at(me, 0)] > 1 && now < 1 -> shorten(me, 0, 1) }
#endif
#ifdef CUTOFF
	:: d_step { up[me] && sent[0] && !cutoff_sent -> cutoff_sent = true; receive_cutoff(me) }
	:: d_step { up[me] && cutoff_sent && !cutoff[me] -> receive_cutoff(me) }
	:: d_step { up[me] && cutoff[me] != stored_cutoff[me] -> persist(me) }
#endif
#ifdef STOPS
	:: d_step { up[me] -> stop(me) }
	:: d_step { !up[me] && may_start_alone(me) -> start_alone(me) }
	:: d_step { up[me] && !exited_zero && promised[at(me, 0)] == 0 && done_at(0) && done_at(1) && done_at(NODES - 1) -> exit_zero() }
	:: d_step { backup_state[me] == NONE && stored_state[at(me, 0)] == LIVE -> back_up(me) }
	:: d_step { !up[me] && backup_state[me] != NONE && !behind[0] && !behind[1] && !behind[NODES - 1] -> restore(me) }
#ifdef CUTOFF
	:: d_step { !lock_confirmed && stored_cutoff[0] && stored_cutoff[1] && stored_cutoff[NODES - 1] -> lock_confirmed = true; check() }
#endif
#endif
	:: d_step { up[me] -> crash(me) }
	:: d_step { !up[me] -> restart(me) }
#ifdef LIVENESS
	:: now == 0 // always true, so that a node need not crash; see Partition
#endif
	od
}

// Link connects two nodes.
active [LINKS] proctype Link() {
	byte l = _pid - NODES, a = _pid - NODES, b = (_pid - NODES + 1) % NODES;
	do
#ifndef NO_ANTI_ENTROPY
	:: d_step { !cut[l] && up[a] && up[b] && synced[a] && synced[b] && differ(a, b) -> exchange(a, b) }
#endif
	:: d_step { !cut[l] && up[a] && up[b] && !synced[a] && answers(b) -> recover(a, b) }
	:: d_step { !cut[l] && up[a] && up[b] && !synced[b] && answers(a) -> recover(b, a) }
	od
}

#ifndef LIVENESS

active proctype Clock() {
	do
	:: d_step { now < END -> tick() }
	od
}

#else

active [LINKS] proctype Partition() {
	byte l = _pid - NODES - LINKS;
	do
	:: cut[l] = !cut[l]
	:: now == 0 // always true; fairness requires steps of every process, but links need not fail for ever
	od
}

// Two of the three links work.
#define together (up[0] && up[1] && up[2] && !cut[0] && !cut[1])

ltl reaches { (<> (promised[0] == 0) && <>[] together) -> <>[] dead(state[2]) }
ltl returns { <>[] together -> <>[] (synced[0] && synced[1] && synced[2]) }

#endif
