// SPDX-License-Identifier: Apache-2.0

//go:build linux

package upgrade

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
)

// BenchmarkUpgrade measures how long new connections wait during upgrades of a large agent, and without one.
func BenchmarkUpgrade(b *testing.B) {
	const sessions, connections, upgrades = 100_000, 9000, 5
	r := start(b, options{extra: "sessions: {max: 200000}"})
	n := r.nodes[0]
	l := newLoad(b, r)
	l.hold("TLS 1.3", connections, r.manyUsers(b, sessions)[:connections], 10*time.Second)
	l.connect("TLS 1.3", mustUser(b, n, "new"), 5*time.Millisecond)
	l.killVictims()
	time.Sleep(10 * time.Second)
	b.ReportMetric(time.Duration(l.longestWait.Swap(0)).Seconds(), "s-longest-wait-at-rest")
	var longest time.Duration
	for range upgrades {
		began := time.Now()
		mustUpgrade(b, n)
		longest = max(longest, time.Since(began))
		l.progress()
	}
	b.ReportMetric(time.Duration(l.longestWait.Load()).Seconds(), "s-longest-wait")
	b.ReportMetric(longest.Seconds(), "s-longest-upgrade")
	b.ReportMetric(time.Duration(l.longestKill.Load()).Seconds(), "s-longest-kill")
	l.stop()
}

func (r *rig) manyUsers(b *testing.B, count int) []*user {
	b.Helper()
	users := make([]*user, count)
	var next atomic.Int64
	var creators errgroup.Group
	for range 256 {
		creators.Go(func() (err error) {
			agent := *r.nodes[0].Agent
			agent.Control = control.NewClient(agent.Socket) // a client keeps only two connections open
			node := *r.nodes[0]
			node.Agent = &agent
			for i := next.Add(1) - 1; i < int64(count) && err == nil; i = next.Add(1) - 1 {
				users[i], err = newUser(b.Context(), &node, fmt.Sprint("user-", i), 2*time.Hour, time.Hour)
			}
			return err
		})
	}
	kit.Check(b, creators.Wait())
	return users
}
