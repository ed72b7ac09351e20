// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// This file has the scenes in which a statement waits for the lock of another connection, and one end takes both.

// serverLock is a way to make a statement wait. The table gate_of_users is like the gate, but users lock it.
type serverLock struct {
	holder work
	waiter string
	// ofSession means that the holder has no transaction. A pooler would pass such a lock on to its next client.
	ofSession bool
}

const (
	lockRow = "UPDATE gate_of_users SET turns = turns + 1"

	postgresWaiter = "INSERT INTO arrivals SELECT 'LABEL' FROM gate_of_users FOR SHARE"
	advisoryWaiter = "INSERT INTO arrivals SELECT 'LABEL' FROM pg_advisory_xact_lock(1)"
	mariadbWaiter  = "INSERT INTO arrivals SELECT 'LABEL' FROM gate_of_users LOCK IN SHARE MODE"

	// plainReader waits only behind a request for the whole table.
	plainReader = "INSERT INTO arrivals SELECT 'LABEL' FROM gate"
)

var rowHolder = work{name: "holder of a row", before: []string{"BEGIN", lockRow, insertNow}, after: []string{"COMMIT"}}

var serverLocks = map[*dialect][]serverLock{
	postgres: {
		{holder: rowHolder, waiter: postgresWaiter},
		{holder: work{name: "busy holder", before: []string{"BEGIN", lockRow},
			blocked: []string{postgresInsert + "; COMMIT"}}, waiter: postgresWaiter},
		{holder: work{name: "advisory holder", before: []string{"SELECT pg_advisory_lock(1)"}, after: []string{insertNow}},
			waiter: advisoryWaiter, ofSession: true},
		{holder: work{name: "first in the queue", blocked: []string{"BEGIN; LOCK TABLE gate; " + insertNow + "; COMMIT"}},
			waiter: plainReader},

		// No random scene has this one. The agent cannot see it, and so keeps it only for the cancels of its own node.
		{holder: work{name: "holder in a function", before: []string{"SELECT take_turn()"}, after: []string{insertNow}},
			waiter: advisoryWaiter, ofSession: true},
	},
	mariadb: {
		{holder: rowHolder, waiter: mariadbWaiter},
		{holder: work{name: "busy holder", resets: true, before: []string{"BEGIN", lockRow},
			blocked: []string{mariadbInsert + "; COMMIT"}}, waiter: mariadbWaiter},
		{holder: work{name: "holder of a table", before: []string{"LOCK TABLES gate_of_users WRITE"},
			after: []string{"UNLOCK TABLES; " + insertNow}}, waiter: mariadbWaiter, ofSession: true},
		{holder: work{name: "first in the queue", resets: true,
			blocked: []string{"LOCK TABLES gate WRITE; UNLOCK TABLES; " + insertNow}}, waiter: plainReader},

		// No random scene has this one either.
		{holder: work{name: "holder after an error", before: []string{"SET autocommit = 0"},
			failing: "UPDATE gate_of_users SET turns = turns + POW(10, 30)", after: []string{insertNow}},
			waiter: mariadbWaiter},
	},
}

// lockScene says who holds which lock, and where. The waiter is alice at the first node.
type lockScene struct {
	end                string // a key of endsOfLocks, or the name of a statementOrder
	waitsAt, holdsAt   string // services
	lock               int
	holder             string // "alice", "alice's other session" or "bob"
	holdsAtAnotherNode bool
	upgrade            bool // the holder's connection is in an old process
	upgradeAll         bool // so are those of the waiters
	fewDescriptors     bool // the node has almost none left
	pool               int  // further waiters
	crowd              int  // other people whom the same order ends
}

// endsOfLocks are the ends that only these scenes have. All but the orders finish with a kill, which asks for a verdict.
var endsOfLocks = map[string]statementOrder{
	"kill --group": {"kill --group", everybody, func(r *round, _ *job) func() reply {
		return r.command("kill", "--group", r.group())
	}},
	"kill --all": {"kill --all", everybody, func(r *round, _ *job) func() reply {
		return func() reply {
			defer func() { r.killedAll = time.Now() }()
			return r.command("kill", "--all")()
		}
	}},
	"rule":     {"rule", everybody, endThenKill(func(r *round) { r.refuseGroupFrom(time.Unix(0, 0)) })},
	"deadline": {"deadline", everybody, endThenKill(func(r *round) { r.refuseGroupFrom(time.Now().Add(2 * time.Second)) })},
	"restart":  {"restart", everybody, endThenKill(func(r *round) { r.restartNode(r.jobs[0]) })},
}

func endThenKill(end func(*round)) func(*round, *job) func() reply {
	return func(r *round, waiter *job) func() reply {
		end(r)
		r.waitAnswered(waiter)
		if !waiter.mayCommit {
			r.waitCount(waiter, waiter.service.waiting, "0")
		}

		r.tookToEnd = time.Since(r.ordered)
		r.endedBefore = true
		return r.command("kill", "--group", r.group())
	}
}

// refuseGroupFrom begins at the waiter's node. If the other one is late, its end is another one, and comes second.
func (r *round) refuseGroupFrom(when time.Time) {
	allow := fmt.Sprintf(`session.method in ["control", "token"] && !(%q in identity.groups) || now < timestamp(%q)`,
		r.group(), when.UTC().Format(time.RFC3339Nano))
	for i, n := range r.Nodes {
		n.Configure(r.t, r.configWith(i, allow))
		n.Reload(r.t)
	}

	if when.After(r.ordered) {
		r.ordered = when
	}
}

func (r *round) group() string { return fmt.Sprint("team-", r.seed) }

func (s *databaseSite) serviceNamed(name string) *databaseService {
	return s.services[slices.IndexFunc(s.services, func(v *databaseService) bool { return v.name == name })]
}

func (r *round) setRandomLockScene() (send func() reply) {
	waitsAt := pick(r.services, r.random.Int())
	sameServer := slices.DeleteFunc(slices.Clone(r.services), func(v *databaseService) bool {
		return v.database != waitsAt.database
	})

	scene := lockScene{end: r.order.name, waitsAt: waitsAt.name, holdsAt: pick(sameServer, r.random.Int()).name,
		lock: r.random.IntN(4), holdsAtAnotherNode: r.oneIn(2), upgrade: r.oneIn(6)}
	scene.holder = pick([]string{"alice", "alice", "alice's other session"}, r.random.Int())
	if waitsAt.pooled && serverLocks[postgres][scene.lock].ofSession {
		scene.lock = 0
	}

	if r.oneIn(3) {
		scene.end = pick([]string{"kill --group", "kill --all", "rule", "deadline", "restart"}, r.random.Int())
		scene.holder = pick([]string{"alice", "bob"}, r.random.Int())
	}
	if scene.end == "restart" { // each process of an agent that stops looks only after its own connections
		scene.holdsAtAnotherNode = false
		scene.upgrade = false
	}

	scene.upgradeAll = scene.upgrade && !scene.holdsAtAnotherNode && r.oneIn(2)
	if waitsAt.isDirect() && harness.RoundTrip() == 0 {
		scene.pool = pick([]int{0, 0, 3, 20, 60}, r.random.Int())
		if strings.HasSuffix(waitsAt.name, "-overseas") {
			scene.pool = min(scene.pool, 3)
		}
	}
	if slices.Contains([]string{"kill --group", "kill --all"}, scene.end) && harness.RoundTrip() == 0 {
		scene.crowd = pick([]int{0, 500, 8000}, r.random.Int())
	}
	return r.setLockScene(scene)
}

func (r *round) setLockScene(scene lockScene) (send func() reply) {
	var special bool
	if r.order, special = endsOfLocks[scene.end]; !special {
		i := slices.IndexFunc(statementOrders, func(o statementOrder) bool { return o.name == scene.end })
		r.order = statementOrders[i]
	}
	r.counts["end of a lock: "+scene.end]++

	alice := r.signIn("alice", "alice")
	waitsAt := r.serviceNamed(scene.waitsAt)
	l := serverLocks[waitsAt.dialect][scene.lock]

	holder := &job{work: l.holder, laptop: alice, service: r.serviceNamed(scene.holdsAt), tunnel: true}
	if person, _, _ := strings.Cut(scene.holder, "'"); scene.holder != "alice" {
		holder.laptop = r.signIn(scene.holder, person)
	}
	if scene.holdsAtAnotherNode {
		holder.node = 1
	}
	r.start(holder)
	if scene.upgrade && !scene.upgradeAll {
		r.upgradeNode(holder)
		r.tell("the holder's node is upgraded")
	}
	if scene.crowd > 0 {
		r.gatherCrowd(scene.crowd)
	}

	waiter := job{name: "waiter", blocked: []string{l.waiter}, laptop: alice, service: waitsAt, tunnel: true,
		waitsFor: holder}
	r.promise(&waiter, scene)
	r.startPool(waiter, 1+scene.pool)
	slices.Reverse(r.jobs)
	if scene.upgradeAll {
		r.upgradeNode(holder)
		r.tell("the node is upgraded")
	}
	if scene.fewDescriptors {
		r.front = r.Nodes[1]
		r.limitDescriptors()
	}

	r.ordered = time.Now()
	return r.order.prepare(r, r.jobs[0])
}

// The fixed times of the security model. A busy machine can make any cancel slower than these.
const (
	holdForOtherNodes = 700 * time.Millisecond
	delayOfBusyHolder = 300 * time.Millisecond
)

// promise notes what the manual promises about a waiter.
func (r *round) promise(waiter *job, scene lockScene) {
	isBusy := waiter.waitsFor.blocked != nil
	isApart := scene.holdsAtAnotherNode || (scene.upgrade && !scene.upgradeAll)
	isSlow := waiter.service.slow || harness.RoundTrip() > 0

	switch {
	case !r.canStop(waiter), isBusy && isApart:
		waiter.mayCommit = true
	case isBusy:
		waiter.inTime = delayOfBusyHolder
		sharesQueue := waiter.service.upstream.Addr == waiter.waitsFor.service.upstream.Addr
		waiter.mayCommit = isSlow && (!sharesQueue || scene.pool > 20)
	case scene.holdsAtAnotherNode:
		waiter.inTime = holdForOtherNodes
		waiter.mayCommit = isSlow
	case scene.end == "restart": // an agent that stops gives its cancels four seconds
		waiter.mayCommit = isSlow && (scene.pool > 20 || strings.HasSuffix(scene.waitsAt, "-overseas"))
	}
}

// judgeCommit judges a waiter whose row has arrived because the end has freed its lock.
func (r *round) judgeCommit(waiter *job, success bool) {
	switch {
	case waiter.mayCommit:
	case waiter.inTime == 0, r.tookToEnd < waiter.inTime:
		r.fault("the end has freed the lock first, and the row %s has arrived", waiter.label)
	case !r.wasSlow:
		r.wasSlow = true
		r.counts[countSlowCommit]++
		r.t.Logf("seed %d: a slow cancel, in an end of %v:\n%s", r.seed, r.tookToEnd, strings.Join(r.story, "\n"))
	}

	if !success || r.endedBefore {
		return
	}

	holder := waiter.waitsFor
	stopped := len(r.jobs) - 2 // the other waiters
	if holder.blocked != nil {
		stopped++
	}
	if strings.Contains(r.lastReply.text, fmt.Sprint(stopped+1, " statement")+plural(stopped+1)+" ended") {
		r.fault("the row %s has arrived, and its statement counts as cancelled", waiter.label)
	}

	isUnseen := !waiter.service.isDirect() && !waiter.service.hasLogin() && r.wasWarned(waiter)

	// The cancel of a busy holder can be faster than the order's way to the waiter, which has then finished in time.
	mayEndLater := holder.blocked != nil && (holder.node != waiter.node || holder.laptop != waiter.laptop)
	if !isUnseen && !mayEndLater && !r.warnedOfCommit(waiter) {
		r.fault("the row %s has arrived without a warning", waiter.label)
	}
}

// judgeWarning judges a round with a lock in which no row has arrived.
func (r *round) judgeWarning() {
	isSeen := func(j *job) bool { return j.service.hasLogin() && j.service.isDirect() }
	if !slices.ContainsFunc(r.jobs, func(j *job) bool { return j.blocked != nil && !isSeen(j) }) &&
		strings.Contains(r.lastReply.text, commitWarning) {
		r.fault("nothing has committed, but the report warns of that")
	}
}

const commitWarning = "and may have committed"

// warnedOfCommit looks into the trail if the order has no report, or if an earlier try has had that.
func (r *round) warnedOfCommit(j *job) bool {
	if r.tries > 1 || slices.Contains([]string{"logout", "SCIM", "webhook"}, r.order.name) {
		return r.trailSays(j, commitWarning)
	}
	return strings.Contains(r.lastReply.text, commitWarning)
}

func plural(n int) string {
	if n == 1 {
		return ""
	}
	return "s"
}

// lockScenes are for a short run. Each end, each kind of lock and each kind of cancel is there.
var lockScenes = []lockScene{
	{end: "kill --subject", waitsAt: "postgres-near", holdsAt: "postgres-near", holder: "alice"},
	{end: "kill SESSION", waitsAt: "mariadb-accounts-near", holdsAt: "mariadb-near", holder: "alice",
		holdsAtAnotherNode: true},
	{end: "lock", waitsAt: "postgres-accounts-far", holdsAt: "postgres-far", lock: 4, holder: "alice's other session"},
	{end: "kill --group", waitsAt: "mariadb-cancel-as-near", holdsAt: "mariadb-near", lock: 2, holder: "bob",
		holdsAtAnotherNode: true},
	{end: "kill --all", waitsAt: "postgres-cancel-as-near", holdsAt: "postgres-near", lock: 4, holder: "bob"},
	{end: "webhook", waitsAt: "postgres-accounts-near", holdsAt: "postgres-near", holder: "alice", upgrade: true},
	{end: "rule", waitsAt: "postgres-accounts-near", holdsAt: "postgres-near", lock: 4, holder: "bob"},
	{end: "deadline", waitsAt: "pgbouncer", holdsAt: "pgbouncer", holder: "bob", holdsAtAnotherNode: true},
	{end: "restart", waitsAt: "mariadb-accounts-near", holdsAt: "mariadb-accounts-near", holder: "bob"},
	{end: "kill --subject", waitsAt: "postgres-cancel-as-near", holdsAt: "postgres-near", lock: 2, holder: "alice",
		holdsAtAnotherNode: true},
	// Pools, queues and a crowd.
	{end: "kill --subject", waitsAt: "mariadb-regional", holdsAt: "mariadb-near", holder: "alice", pool: 20},
	{end: "kill --subject", waitsAt: "mariadb-regional", holdsAt: "mariadb-regional", lock: 1, holder: "alice", pool: 20,
		upgrade: true, upgradeAll: true},
	{end: "lock", waitsAt: "mariadb-regional", holdsAt: "mariadb-near", holder: "alice", pool: 20, upgrade: true,
		upgradeAll: true},
	{end: "kill --subject", waitsAt: "postgres-cancel-as-near", holdsAt: "postgres-near", holder: "alice", pool: 150},
	{end: "kill --subject", waitsAt: "postgres-accounts-near", holdsAt: "postgres-near", lock: 3, holder: "alice", pool: 3},
	{end: "kill --group", waitsAt: "postgres-near", holdsAt: "postgres-near", lock: 1, holder: "bob", pool: 20},
	{end: "kill --group", waitsAt: "postgres-near", holdsAt: "postgres-near", holder: "bob", crowd: 2000},
	{end: "kill --subject", waitsAt: "postgres-near", holdsAt: "postgres-near", holder: "alice", pool: 150,
		fewDescriptors: true},
	// With autocommit off, nothing shows that this holder is in a transaction.
	{end: "kill --subject", waitsAt: "mariadb-cancel-as-near", holdsAt: "mariadb-near", lock: 4, holder: "alice",
		holdsAtAnotherNode: true},
	// This one can commit, and the report must say so.
	{end: "kill --subject", waitsAt: "mariadb-near", holdsAt: "mariadb-near", holder: "alice"},
}

func (s *databaseSite) playLockScenes() {
	seed := uint64(1 << 42) // no other round has it
	for _, scene := range lockScenes {
		if harness.RoundTrip() > 0 && scene.pool+scene.crowd > 0 { // that would take minutes
			continue
		}

		seed++
		s.playRound(seed, func(r *round) func() reply {
			r.tell("%+v; to repeat it, leave out -seed and -duration", scene)
			return r.setLockScene(scene)
		})
	}
}
