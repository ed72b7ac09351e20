// SPDX-License-Identifier: Apache-2.0

// Package kills holds real agents against a model of who must have access. It plays random sign-ins, renames, orders
// and failures. After each step it checks connections, the order's report and the audit trail.
//
// The files statements_*.go have a second oracle, which judges orders by the tables of real databases.
//
// Without -duration, new episodes begin for 30 seconds, and TestStatements plays ten rounds. With -duration 1ns, each
// oracle plays only the episode of -seed.
package kills

import (
	"cmp"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

var (
	shorten  = flag.Duration("shorten", 2*time.Minute, "how long to look for fewer steps that fail")
	patience = flag.Duration("patience", harness.Timeout, "how long news may take to reach all nodes and the trail")
)

const (
	stepsInEpisode = 40
	episodesAtSite = 10 // then new agents begin, so that logs and audit trails stay short
)

func TestMain(m *testing.M) { harness.Main(m) }

func TestOneAgent(t *testing.T) { testOrders(t, 1) }

func TestThreeAgents(t *testing.T) { testOrders(t, 3) }

func testOrders(t *testing.T, nodes int) {
	t.Parallel()

	next := harness.Seed()
	until := time.Now().Add(cmp.Or(harness.Duration(), 30*time.Second))
	played := map[string]int{}
	more := func() bool { return next == harness.Seed() || time.Now().Before(until) }
	for more() && !t.Failed() {
		t.Run(fmt.Sprint("from seed ", next), func(t *testing.T) {
			for s := startSite(t, nodes); s.episodes <= episodesAtSite && more(); next++ {
				e := s.play(randomSteps(next, stepsInEpisode))
				for _, done := range e.played {
					played[done.action]++
				}
				if e.err != nil {
					t.Errorf("-seed %d -duration 1ns: %v", next, e.err)
					e = s.shorten(e, *shorten)
					t.Logf("these steps fail:\n%s\n=> %v", strings.Join(e.story, "\n"), e.err)
				}
			}
		})
	}
	t.Logf("%d episodes: %v", next-harness.Seed(), played)
}

// The random episodes of a short run may lack these steps.
func TestAnAgentIsSwitchedOff(t *testing.T) {
	t.Parallel()
	e := startSite(t, 3).play([]step{
		{action: "sign in", node: 2}, {action: "sign in", who: 1}, {action: "sign in", who: 2},
		{action: "upgrade", node: 2}, {action: "switch off", order: byKill, how: 4},
		{action: "replace", order: byLock}, {action: "unlock"}, {action: "rejoin", order: bySignOut},
		{action: "sign in", node: 2}, {action: "rebuild", node: 2, order: byLock},
	})
	if e.err != nil {
		t.Errorf("%s\n=> %v", strings.Join(e.story, "\n"), e.err)
	}
}
