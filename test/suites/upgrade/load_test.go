// SPDX-License-Identifier: Apache-2.0

//go:build linux

package upgrade

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// load keeps connections busy, opens new ones, kills sessions and lets others run out. The first thing that goes wrong
// in each of these fails the test.
type load struct {
	*rig
	t       testing.TB
	ctx     context.Context
	stopped context.Context // is done when the last check has returned
	stop    func()
	running sync.WaitGroup

	checks, opened, kills, deadlines atomic.Int64
	longestWait                      atomic.Int64 // of a new connection, in ns
	longestKill                      atomic.Int64
}

func newLoad(t testing.TB, r *rig) *load {
	ctx, cancel := context.WithCancel(t.Context())
	stopped, noteStop := context.WithCancel(context.Background())

	l := &load{rig: r, t: t, ctx: ctx, stopped: stopped}
	l.stop = func() {
		cancel()
		l.running.Wait()
		noteStop()
	}
	t.Cleanup(l.stop)
	return l
}

// repeat calls f with pauses until the load stops, or f fails.
func (l *load) repeat(what string, pause time.Duration, f func(round int) error) {
	l.running.Go(func() {
		for round := 0; l.ctx.Err() == nil; round++ {
			if err := f(round); err != nil {
				l.t.Errorf("%s: %s: %v", time.Now().Format("15:04:05.000"), what, err)
				return
			}
			select {
			case <-l.ctx.Done():
			case <-time.After(pause):
			}
		}
	})
}

func (l *load) node(i int) *harness.Node { return l.nodes[i%len(l.nodes)] }

// hold opens connections of a kind, which must go on until the load stops.
func (l *load) hold(kind string, count int, users []*user, pause time.Duration) {
	l.t.Helper()
	var opening errgroup.Group
	opening.SetLimit(8)
	for i := range count {
		opening.Go(func() error {
			c, err := kinds[kind](l.rig, l.node(i), users[i%len(users)])
			if err != nil {
				return err
			}
			if err = c.check(); err == nil {
				context.AfterFunc(l.stopped, func() { c.Close() })
				l.repeat(kind+" is cut", pause, func(int) error { l.checks.Add(1); return c.check() })
			}
			return err
		})
	}
	kit.Check(l.t, opening.Wait())
}

// connect opens and closes connections, none of which may be refused.
func (l *load) connect(kind string, u *user, pause time.Duration) {
	l.repeat(kind+" is refused", pause, func(round int) error {
		began := time.Now()
		c, err := kinds[kind](l.rig, l.node(round), u)
		if err != nil {
			return err
		}
		defer c.Close()
		err = c.check()
		l.opened.Add(1)
		l.longestWait.Store(max(l.longestWait.Load(), int64(time.Since(began))))
		return err
	})
}

// victim makes a session at one node, and a connection at the next.
func (l *load) victim(name string, round int, lifetime time.Duration) (*user, client, error) {
	u, err := newUser(context.Background(), l.node(round), fmt.Sprint(name, "-", round), lifetime, 0)
	if err != nil {
		return nil, nil, err
	}
	c, err := l.stream(l.node(round+1), u, tls.VersionTLS13)
	if err != nil {
		return nil, nil, err
	}
	return u, c, c.check()
}

// killVictims kills each victim some rounds later, so that an upgrade can come in between.
func (l *load) killVictims() {
	const age = 10
	var users []*user
	var conns []client
	l.repeat("kill", 100*time.Millisecond, func(round int) error {
		u, c, err := l.victim("killed", round, time.Hour)
		if users, conns = append(users, u), append(conns, c); err != nil || round < age {
			return err
		}
		u, c = users[round-age], conns[round-age]
		defer c.Close()
		if err := c.check(); err != nil {
			return fmt.Errorf("before it: %w", err)
		}
		began := time.Now()
		req := api.KillRequest{Subject: u.name}
		if round%2 == 0 { // all nodes evaluate it
			req = api.KillRequest{Where: fmt.Sprintf("identity.subject == %q", u.name)}
		}
		req.Timeout = api.Seconds(harness.Timeout)
		res, err := l.node(round/2).Control.Kill(context.Background(), req)
		l.longestKill.Store(max(l.longestKill.Load(), int64(time.Since(began))))
		unconfirmed := func(n api.KilledNode) bool { return n.State != api.KillAcknowledged || !n.Verified }
		if err != nil || !res.Verified || len(res.Sessions) != 1 || res.Unrecorded != "" ||
			slices.ContainsFunc(res.Nodes, unconfirmed) {
			return fmt.Errorf("%s: %+v, %w", u.name, res, err)
		}
		l.kills.Add(1)
		return isOver(c)
	})
}

func isOver(c client) error {
	if err := c.check(); probe.StateOf(err) != probe.Ended {
		return fmt.Errorf("the connection has not ended: %w", err)
	}
	return nil
}

// letVictimsExpire uses sessions until their deadlines. They must end neither before nor after.
func (l *load) letVictimsExpire() {
	const lifetime, clocks = 2 * time.Second, 50 * time.Millisecond // the nodes compare their clocks
	l.repeat("deadline", 0, func(round int) error {
		earliest := time.Now().Add(lifetime - clocks)
		u, c, err := l.victim("expiring", round, lifetime)
		latest := time.Now().Add(lifetime + clocks)
		for ; err == nil; time.Sleep(20 * time.Millisecond) {
			sent := time.Now()
			if err = c.check(); err == nil && sent.After(latest) {
				return fmt.Errorf("%s: bytes pass %v after it", u.name, sent.Sub(latest))
			}
		}
		if c == nil || time.Now().Before(earliest) || probe.StateOf(err) != probe.Ended {
			return fmt.Errorf("%v before it: %w", time.Until(earliest), err)
		}
		l.deadlines.Add(1)
		c.Close()
		return nil
	})
}

// progress waits until more has been killed and opened.
func (l *load) progress() {
	l.t.Helper()
	kills, opened := l.kills.Load(), l.opened.Load()
	harness.Eventually(l.t, "the load to go on", func() error {
		if !l.t.Failed() && (l.kills.Load() < kills+2 || l.opened.Load() < opened+2) {
			return errors.New("it stands still")
		}
		return nil
	})
}

var upgrades = flag.Int("upgrades", 3, "of each node in TestRollingUpgradesUnderLoad")

// upgradeUnderLoad upgrades each node several times, under 1,000 connections.
func upgradeUnderLoad(t *testing.T, nodes, times int) {
	r := start(t, options{nodes: nodes, database: true})
	l := newLoad(t, r)
	var users []*user
	for i := range 20 { // the kernel has their deadlines, so activity must reach it from the old processes
		u := kit.Must(newUser(t.Context(), l.node(i), fmt.Sprint("user-", i), time.Hour, 15*time.Second))(t)
		users = append(users, u)
	}
	for kind, count := range map[string]int{"TLS 1.3": 500, "TLS 1.2": 380, "websocket": 100, "transaction": 20} {
		l.hold(kind, count, users, time.Second)
		l.connect(kind, mustUser(t, r.nodes[0], "new "+kind), 50*time.Millisecond)
	}
	l.killVictims()
	l.letVictimsExpire()
	l.repeat("a question to all nodes", 10*time.Millisecond, func(round int) error {
		of := control.ConnectionFilter{Service: "db"}
		list, err := l.node(round).Control.ClusterConnections(context.Background(), of, control.Filter{})
		if len(list.Silent) > 0 {
			err = fmt.Errorf("no response from %v", list.Silent)
		}
		return err
	})
	for i := 0; i < times*nodes && !t.Failed(); i++ {
		l.progress()
		mustUpgrade(t, l.node(i))
	}
	l.progress()
	old := 0
	for _, n := range r.nodes {
		if list := status(t, n).OldProcesses; len(list) > 0 {
			old += list[0].Connections
		}
	}
	if l.stop(); old < 1000 || l.deadlines.Load() == 0 {
		t.Errorf("the first processes have %d connections; %d deadlines", old, l.deadlines.Load())
	}
	t.Logf("%d checks, %d new connections (the longest wait was %v), %d kills, %d deadlines", l.checks.Load(),
		l.opened.Load(), time.Duration(l.longestWait.Load()), l.kills.Load(), l.deadlines.Load())
	for _, n := range r.nodes {
		n.MustCurfew(t, "audit", "verify")
	}
}

func TestTenUpgradesUnderLoad(t *testing.T) { upgradeUnderLoad(t, 1, 10) }

func TestRollingUpgradesUnderLoad(t *testing.T) { upgradeUnderLoad(t, 3, *upgrades) }
