// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

var pauseFlag = flag.Duration("pause", 100*time.Millisecond, "between two frames of a connection")

// liveUsers is the least number of people who are connected when a step begins.
const liveUsers = 5

func TestBadWeek(t *testing.T) {
	w := newWorld(t, harness.Seed())
	defer w.finish()
	t.Cleanup(w.traffic.clients.Wait) // the context of the test has ended by then
	w.startNodes()
	w.connectVeteran()
	w.play([]step{{actions: w.schedule.moves([]string{kill, reload})}}) // so that the levels include what starts late

	length := cmp.Or(harness.Duration(), time.Minute) // in whole rounds, and at least one
	began := time.Now()
	for last := time.Duration(0); last == 0 || time.Since(began)+last/2 < length; {
		roundBegan := time.Now()
		w.play(w.schedule.nextRound())
		last = time.Since(roundBegan)
		w.count("rounds")
		elder := nodeName(w.schedule.elder)
		t.Logf("seed %d: round %d has passed at %v; the elder holds %+v and %+v",
			harness.Seed(), w.schedule.rounds, now(), w.lastUsage[elder+" proxy"], w.lastUsage[elder+" enforcer"])
	}
	w.rec.with(func(h *history) { t.Logf("%d sessions in all", len(h.ends)) })
	w.checkTrail(0) // a later fault could have destroyed an earlier record
}

// connectVeteran leaves a user with one connection of each protocol through the elder.
func (w *world) connectVeteran() {
	var err error
	w.veteran, err = w.login(w.newSubject(), "")
	kit.Check(w.t, err)
	defer w.balancer.chooseOnly(w.t, w.schedule.elder)()
	w.connectAll(w.veteran)
	w.waitMoving()
	atElder := w.traffic.running(func(f *flow) bool { return w.rec.connection(f.id).node == w.schedule.elder })
	if len(atElder) != len(protocols) {
		w.t.Fatalf("the elder has %d of the veteran's %d connections", len(atElder), len(protocols))
	}
}

// play runs steps, and then a quiet point.
func (w *world) play(steps []step) {
	func() {
		defer w.startVisits()()
		for _, s := range steps {
			w.playStep(s)
		}
	}()
	w.waitMoving()
	w.quietPoint()
}

func (w *world) playStep(s step) {
	if limit, ok := w.t.Deadline(); ok && time.Until(limit) < 2*harness.Timeout {
		w.t.Fatal("-timeout is near, and would leave no time to clean up")
	}
	w.note("step: %v", s)
	for _, m := range s.faults {
		if replacesProcess(m.kind) {
			w.waitRenewed(w.nodes[m.node])
		}
	}
	w.prepareUsers()
	w.clockError = w.readClockError()
	machine := w.beginDeadline()

	w.faulty = len(s.faults) > 0
	var heals []func()
	for _, m := range s.faults {
		w.note("%s begins (%s)", m.kind, nodeName(m.node))
		w.count("faults: " + m.kind)
		w.troubled = append(w.troubled, m.node)
		heals = append(heals, faults[m.kind](w, w.nodes[m.node]))
	}
	if w.faulty && len(w.traffic.running(machine.lasting)) > 0 {
		w.count("deadlines during a fault")
	}
	for _, m := range s.actions {
		actions[m.kind](w, m)
	}
	w.waitEnded("a deadline to end its connections", machine.lasting)
	for i, heal := range slices.Backward(heals) {
		heal()
		w.note("%s is over", s.faults[i].kind)
	}

	w.waitHealthy()
	for _, f := range w.healed {
		f()
	}
	w.healed = nil
	w.waitMoving()
}

// prepareUsers replaces the users and the connections that earlier steps have ended.
func (w *world) prepareUsers() {
	for len(w.users) < liveUsers {
		w.signIn(move{})
	}
	w.connectUsers()
	w.waitHealthy()
	w.known = slices.Clone(w.users)
}

// readClockError asks how well the nodes know each other's clocks. On a busy host, that takes some seconds to settle.
func (w *world) readClockError() (largest time.Duration) {
	for _, n := range w.nodes {
		info := kit.Must(n.Control.Nodes(w.t.Context()))(w.t)
		for _, other := range info.Nodes {
			largest = max(largest, other.ClockError.Duration())
		}
	}
	return largest
}

func (w *world) connectUsers() {
	for _, u := range w.users {
		w.connectAll(u)
	}
}

// waitHealthy waits until all nodes are ready, are in use, and know all live sessions.
func (w *world) waitHealthy() {
	w.cluster.WaitJoined(w.t, w.cluster.Nodes...)
	w.balancer.waitAllUp(w.t)
	for _, n := range w.nodes {
		for _, u := range w.users {
			harness.Eventually(w.t, fmt.Sprintf("%v to know session %s", n, u.session), func() error {
				_, err := n.Control.Session(w.t.Context(), u.session)
				return err
			})
		}
		n.busy = false
	}
	if w.faulty {
		w.note("the cluster has recovered")
	}
	w.faulty, w.troubled = false, nil
}
