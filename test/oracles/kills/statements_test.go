// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

const (
	roundsByDefault = 10 // without -duration
	maxFailedRounds = 20
)

// Keys of databaseSite.counts that the test reads.
const (
	countFailed = "rounds that failed"
	countAtOnce = "ordinary: succeeded at once"
	countLate   = "ordinary: succeeded when repeated"

	countStopped    = "rounds whose waiters must be stopped within a fixed time"
	countSlowCommit = "rounds whose waiters have committed, because their cancels were slow"
)

// TestStatements judges orders by the databases' own tables. After a success, no row of that person may arrive. The
// rows of bystanders must arrive, and ordinary orders must succeed. When the servers have ended all statements, no
// alarm may be left. All rounds share one site.
func TestStatements(t *testing.T) {
	t.Parallel()
	s := startDatabaseSite(t)

	timed := harness.Duration() > 0
	until := time.Now().Add(harness.Duration())
	more := func(played uint64) bool {
		if timed {
			return played == 0 || time.Now().Before(until)
		}
		return played < roundsByDefault
	}

	defer func() {
		for _, what := range slices.Sorted(maps.Keys(s.counts)) {
			t.Logf("%6d %s", s.counts[what], what)
		}
	}()
	for played := uint64(0); more(played) && s.counts[countFailed] < maxFailedRounds; played++ {
		seed := harness.Seed() + played
		switch {
		case harness.RoundTrip() > 0 && seed%2 == 0: // the few rounds of a slow run may have no ordinary order
			s.playRound(seed, (*round).setPlainScene)
		case seed%3 == 0 && timed:
			s.playRound(seed, (*round).setRandomLockScene)
		default:
			s.playRound(seed, (*round).setScene)
		}
	}
	if !timed {
		s.playEverydayScenes()
		s.playLockScenes()
		s.killOverseas()
		s.killManyOverASlowLine()
	}

	// An attempt that takes longer than its order is "not over". A busy machine explains a few of those.
	if s.counts[countLate] > 2+s.counts[countAtOnce]/10 {
		t.Errorf("%d ordinary orders had to be repeated", s.counts[countLate])
	}
	if s.counts[countSlowCommit] > 1+s.counts[countStopped]/20 {
		t.Errorf("waiters have committed in %d of %d rounds", s.counts[countSlowCommit], s.counts[countStopped])
	}
}

// round is an episode with statements: people begin jobs, mishaps happen, and one order is given.
type round struct {
	*databaseSite
	seed   uint64
	random *rand.Rand
	homes  string
	front  *harness.Node // takes the sign-ins and the order
	order  statementOrder
	jobs   []*job // the order is aimed at the first

	ordered     time.Time     // when the end of a lock began
	tookToEnd   time.Duration // from then until the first answer
	endedBefore bool          // the order has only asked for a verdict
	tries       int
	wasSlow     bool // a cancel has missed its fixed time

	lastReply     reply
	connectorLost bool
	limited       *databaseService
	restoreLimit  func() // see limitDescriptors; may be nil
	crowd         []net.Conn

	story, faults []string
}

func (s *databaseSite) playRound(seed uint64, setScene func(*round) (send func() reply)) {
	r := &round{databaseSite: s, seed: seed, random: rand.New(rand.NewPCG(seed, 0)), homes: filepath.Join(s.dir, "homes")}
	r.front = pick(s.Nodes, r.random.Int())
	r.order = pick(statementOrders, int(seed%1e9)) // a short run has each kind
	s.counts["rounds"]++

	defer r.dismissCrowd()

	completed := false
	defer func() {
		if !completed {
			r.fault("the round has broken off")
		}
		if len(r.faults) > 0 {
			s.counts[countFailed]++
			// The summary of a failed run only has the first lines.
			s.t.Errorf("-run Statements -seed %d -duration 1ns: %s\n%s\n=> %s",
				seed, r.faults[0], strings.Join(r.story, "\n"), strings.Join(r.faults, "\n=> "))
		}
	}()

	r.atGates(shutGate...)
	success := r.giveOrder(setScene(r))
	if r.restoreLimit != nil {
		r.restoreLimit()
	}
	r.atGates("COMMIT")
	r.judge(success)

	r.repair()
	r.judgeAlarm()
	r.must(os.RemoveAll(r.homes))
	completed = true
}

func (r *round) oneIn(n int) bool { return r.random.IntN(n) == 0 }

func (r *round) tell(format string, args ...any) {
	r.story = append(r.story, fmt.Sprintf(format, args...))
}

func (r *round) fault(format string, args ...any) {
	r.faults = append(r.faults, fmt.Sprintf(format, args...))
}

var shutGate = []string{"BEGIN", "UPDATE gate SET turns = turns + 1"}

func (r *round) atGates(statements ...string) {
	for _, db := range r.databases {
		r.ask(db.gatekeeper, statements...)
	}
}

// setScene plays all that comes before the order. Alice has few jobs, because one that is reported hides the others.
func (r *round) setScene() (send func() reply) {
	service := pick(r.services, r.random.Int())
	alice := r.signIn("alice", "alice")
	r.begin(alice, service)
	send = r.order.prepare(r, r.jobs[0])

	switch r.random.IntN(6) {
	case 0:
		r.begin(alice, service)
	case 1:
		r.begin(alice, pick(r.services, r.random.Int()))
	case 2:
		r.begin(r.signIn("alice's other session", "alice"), service)
	}
	ofAlice := slices.Clone(r.jobs)

	bob := r.signIn("bob", "bob")
	for range r.random.IntN(3) {
		r.begin(bob, service)
	}

	for range pick([]int{0, 1, 1, 2, 3}, r.random.Int()) {
		r.mishap(pick(ofAlice, r.random.Int()))
	}

	// Behind a pooler, carol may get the backend that alice had.
	if r.oneIn(2) && r.reachable(service) {
		r.begin(r.signIn("carol", "carol"), service)
	}
	return send
}

// giveOrder reports whether any answer was a success. It stops there, so that no repeat can make up for a false one.
func (r *round) giveOrder(send func() reply) (success bool) {
	try := func() bool {
		got := send()
		r.lastReply = got
		r.tries++
		r.tookToEnd = cmp.Or(r.tookToEnd, time.Since(r.ordered))
		r.tell("%s at node %d: %d %.400q", r.order.name, slices.Index(r.Nodes, r.front), got.status, got.text)
		r.story = slices.Compact(r.story)
		r.counts[fmt.Sprintf("order: %s: %d", r.order.name, got.status)]++
		if !got.success() && !got.notOver() {
			r.fault("the answer is no verdict")
		}
		return !got.notOver()
	}

	answered := try()
	if r.isOrdinary() && !slices.ContainsFunc(r.jobs, (*job).disturbed) {
		if answered {
			r.counts[countAtOnce]++
		} else {
			r.counts[countLate]++
		}
	}

	if !answered && r.oneIn(2) {
		if r.oneIn(2) {
			r.repair()
			r.tell("all services are reachable")
		}
		answered = try()
	}

	if !answered && r.isOrdinary() {
		err := eventually(func() error {
			if answered = try(); !answered {
				return errors.New("the order does not succeed, although Curfew can stop all statements")
			}
			return nil
		})
		if err != nil {
			r.fault("%v", err)
		}
	}
	return answered && len(r.faults) == 0
}

// isOrdinary reports whether the order has to succeed.
func (r *round) isOrdinary() bool {
	if r.order.name == "kill --all" { // it also reports what earlier rounds have left
		return false
	}

	for _, j := range r.jobs {
		isSpared := !r.covers(j) && !j.disturbed()
		isMeant := j.laptop.subject == r.jobs[0].laptop.subject || r.order.scope == everybody
		if isMeant && !isSpared && !r.canStop(j) {
			return false
		}
	}
	return true
}

// canStop reports whether the manual promises that Curfew ends a job's statement, and sees that end.
func (r *round) canStop(j *job) bool {
	v := j.service
	switch {
	case j.blocked == nil:
		return true
	case v.hasLogin() && !v.pooled && r.reachable(v):
		return true
	}
	return v.dialect == postgres && !j.stubborn && !j.disturbed() // a cancel request, and the server's answer
}

// covers reports whether a success of the order promises that a job is over.
func (r *round) covers(j *job) bool {
	aim := r.jobs[0]
	samePerson := j.laptop.subject == aim.laptop.subject
	switch r.order.scope {
	case everybody:
		return true
	case oneConnection:
		return j == aim
	case oneSession:
		isLeftBehind := j.cut && j.blocked != nil
		return j.laptop == aim.laptop || (samePerson && isLeftBehind)
	}
	return samePerson
}

func (r *round) judge(success bool) {
	jobs := slices.Clone(r.jobs)
	if jobs[0].waitsFor != nil { // its holder may go on
		slices.Reverse(jobs)
	}

	anyArrived := false
	for _, j := range jobs {
		arrived := r.finish(j)
		anyArrived = anyArrived || arrived

		var class string
		switch {
		case j.waitsFor != nil && r.covers(j.waitsFor):
			class = fmt.Sprint("of waiters whose holders have ended too, may commit ", j.mayCommit)
			if !j.mayCommit && j.inTime > 0 && j == r.jobs[0] {
				r.counts[countStopped]++
			}
			if arrived {
				r.judgeCommit(j, success)
			}
		case r.covers(j) && success && arrived && !j.service.isDirect() && r.wasWarned(j):
			class = "behind a balancer or a pooler, after a warning"
		case r.covers(j) && success:
			class = "after a success"
			if arrived {
				r.fault("the row %s has arrived after a success", j.label)
			}
		case r.covers(j):
			class = `after "not over"`
		case j.disturbed():
			class = "of others that a mishap has hit"
		default:
			class = "of bystanders"
			if !arrived || j.err != nil {
				r.fault("the bystander %s was stopped: %v", j.label, j.err)
			}
		}
		r.counts[fmt.Sprintf("rows %s: arrived %t", class, arrived)]++
	}

	if first := r.jobs[0]; first.waitsFor != nil && !first.mayCommit && !anyArrived {
		r.judgeWarning()
	}
}
