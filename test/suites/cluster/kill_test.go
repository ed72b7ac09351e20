// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
)

var rounds = flag.Int("rounds", 5, "kills with and without packet loss in TestKillEverywhere")

// latencies are the times from a kill to its effects, by effect.
type latencies map[string][]time.Duration

func (l latencies) add(what string, d time.Duration) { l[what] = append(l[what], d) }

func (l latencies) log(t *testing.T, loss int) {
	for _, what := range slices.Sorted(maps.Keys(l)) {
		all := l[what]
		slices.Sort(all)
		t.Logf("%2d%% loss, %-20s p50 %-9v p99 %-9v max %-9v of %d", loss, what, all[len(all)/2], all[len(all)*99/100], all[len(all)-1], len(all))
	}
}

// A kill at any node ends the session's connections at all nodes, with and without packet loss. Each node reports its part. All other
// nodes accept a new session at once.
func TestKillEverywhere(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 5})
	for _, loss := range []int{0, 20} {
		t.Run(fmt.Sprintf("%d%% loss", loss), func(t *testing.T) {
			kit.Check(t, netfault.Lose(r.Net, loss))
			seen := latencies{}
			for round := range *rounds {
				maker, killer := r.nodes[round%5], r.nodes[(round+2)%5]
				_, creds := maker.CreateSession(t, fmt.Sprintf("user%d", round), time.Hour)
				streams := r.openAll(t, creds, 5*time.Millisecond)
				began := hostclock.Clock{}.Boot()
				k, res := killer.KillJSON(t, "--subject", fmt.Sprintf("user%d", round), patiently)
				if res.Code != 0 || len(k.Nodes) != 5 {
					t.Fatalf("kill: status %d, %+v\n%s", res.Code, k.Nodes, res.Stderr)
				}
				if listed := len(k.Connections) + len(k.OtherConnections); listed != len(streams) {
					t.Errorf("the kill lists %d of %d connections", listed, len(streams))
				}
				for _, n := range k.Nodes {
					// The periodic sweep can destroy a connection first. It is then gone.
					if n.State != api.KillAcknowledged || n.Destroyed+n.Gone != 1 || n.Left != 0 || !n.Verified {
						t.Errorf("round %d: %+v", round, n)
					}
					if n.Name != killer.Name {
						seen.add("acknowledged", n.Acknowledged.Duration())
						seen.add("by "+r.place(n.Name), n.Acknowledged.Duration())
					}
				}
				for _, s := range streams {
					seen.add("stream ended", s.mustEnd(t).Sub(began)) // includes the start of the command
				}
				r.refused(t, creds)
			}
			seen.log(t, loss)
		})
	}
}

// Two nodes fail in turn during a kill. The other nodes end the session, and the command names the failed node. That node ends the
// session when it is back.
func TestNodesFailDuringAKill(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 5})
	for _, tt := range []struct {
		name string
		fail func(t *testing.T, n *node)
		back func(t *testing.T, n *node)
	}{
		{"both processes stopped", func(t *testing.T, n *node) {
			harness.Signal(t, n.EnforcerPID(), syscall.SIGSTOP)
			harness.Signal(t, n.ProxyPID(t), syscall.SIGSTOP)
		}, func(t *testing.T, n *node) {
			harness.Signal(t, n.EnforcerPID(), syscall.SIGCONT)
			harness.Signal(t, n.ProxyPID(t), syscall.SIGCONT)
		}},
		{"both processes killed", func(t *testing.T, n *node) {
			n.Kill(t)
		}, func(t *testing.T, n *node) {
			n.Run(t)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, creds := r.nodes[0].CreateSession(t, "alice", time.Hour)
			streams := r.openAll(t, creds, 5*time.Millisecond)
			failing := r.nodes[3]
			tt.fail(t, failing)
			k, res := r.nodes[1].KillJSON(t, "--subject", "alice", "--wait", "4s")
			if res.Code != 3 || !strings.Contains(res.Stderr, failing.Name) {
				t.Errorf("status %d, want 3 and the name of the silent node:\n%s", res.Code, res.Stderr)
			}
			for _, n := range k.Nodes {
				if silent := n.State == api.KillSilent; silent != (n.Name == failing.Name) {
					t.Errorf("%+v", n)
				}
			}
			for _, s := range streams {
				if s.node != failing {
					s.mustEnd(t)
				}
			}
			began := time.Now()
			tt.back(t, failing)
			streams[3].mustEnd(t)
			t.Logf("its stream ended %v after the node was back", time.Since(began).Round(time.Millisecond))
			r.waitJoined(t)
			r.refused(t, creds)
		})
	}
}

// A disconnected node can have sessions that the others do not know. A kill that finds no session therefore names silent nodes and exits
// with 3. So does a repeated kill of a session: the first one may not have reached the node.
func TestKillThatFindsNothingNamesSilentNodes(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3, Service: harness.ServesWhileCutOff})
	lost := r.nodes[2]
	if res := r.nodes[0].Curfew(t, "kill", "--subject", "alice", patiently); res.Code != 1 {
		t.Errorf("all nodes answer: status %d, want 1:\n%s", res.Code, res.Stderr)
	}
	over, _ := r.nodes[0].CreateSession(t, "bob", time.Hour)
	r.nodes[0].MustCurfew(t, "kill", over.ID.String(), patiently)
	kit.Check(t, netfault.Cut(r.Net, 2))
	_, hidden := lost.CreateSession(t, "alice", time.Hour)

	// The kills wait side by side, so that each can give the connected node more time to answer.
	var killing sync.WaitGroup
	for _, args := range [][]string{{"--subject", "alice", "--dry-run"}, {"--group", "ops"}, {"--subject", "alice"}} {
		killing.Go(func() {
			k, res := r.nodes[0].KillJSON(t, append(args, "--wait", "4s")...)
			if res.Code != 3 || !strings.Contains(res.Stderr, lost.Name) ||
				len(k.Nodes) != 1 || k.Nodes[0].State != api.KillSilent {
				t.Errorf("kill %v: status %d, want 3 and the name of the disconnected node:\n%s%+v",
					args, res.Code, res.Stderr, k.Nodes)
			}
		})
	}
	if res := r.nodes[0].Curfew(t, "kill", over.ID.String(), "--wait", "1s"); res.Code != 3 {
		t.Errorf("a session that has ended: status %d, want 3:\n%s", res.Code, res.Stderr)
	}
	killing.Wait()

	kit.Check(t, netfault.Mend(r.Net, 2))
	r.waitJoined(t)
	r.refused(t, hidden)
}

// A kill finds the sessions that another node created a moment ago.
func TestKillOfNewSessions(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	for i := range 20 {
		subject := fmt.Sprintf("user-%d", i)
		made, credentials := r.nodes[1].CreateSession(t, subject, time.Hour)
		k, res := r.nodes[0].KillJSON(t, "--subject", subject, patiently)
		if res.Code != 0 || len(k.Sessions) != 1 || k.Sessions[0] != made.ID {
			t.Errorf("kill of %s: status %d, sessions %v, want %v\n%s", subject, res.Code, k.Sessions, made.ID, res.Stderr)
		}
		if i == 0 {
			r.refused(t, credentials)
		}
	}
}

// Revoked sessions stay revoked when all nodes are killed and start again at the same time.
func TestAllNodesRestart(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	_, revoked := r.nodes[0].CreateSession(t, "alice", time.Hour)
	_, kept := r.nodes[1].CreateSession(t, "bob", time.Hour)
	streams := r.openAll(t, revoked, 5*time.Millisecond)
	if _, res := r.nodes[2].KillJSON(t, "--subject", "alice", patiently); res.Code != 0 {
		t.Fatalf("kill: %+v", res)
	}
	for _, s := range streams {
		s.mustEnd(t)
	}
	for _, n := range r.nodes {
		n.Kill(t)
	}
	for _, n := range r.nodes {
		n.Launch(t) // no node is ready before another one answers
	}
	for _, n := range r.nodes {
		n.WaitReady(t)
	}
	r.waitJoined(t)
	r.refused(t, revoked)
	for _, s := range r.openAll(t, kept, 0) {
		_ = s.conn.Close()
	}
}

// Three of nine nodes miss a kill, and restart. They accept nobody until they reach the others, which know of the kill.
func TestMinorityRestarts(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 9})
	_, revoked := r.nodes[0].CreateSession(t, "alice", time.Hour)
	minority := r.nodes[6:]
	for _, n := range minority {
		_ = n.mustOpen(t, revoked, 0).conn.Close() // the node knows the session
	}
	kit.Check(t, netfault.Split(r.Net, 6, 7, 8))
	if _, res := r.nodes[0].KillJSON(t, "--subject", "alice", "--wait", "1s"); res.Code != 3 {
		t.Errorf("kill: status %d, want 3:\n%s", res.Code, res.Stderr)
	}
	for _, n := range minority {
		n.Kill(t)
	}
	for _, n := range minority {
		n.Launch(t)
	}
	for _, n := range minority {
		harness.Eventually(t, n.Name+" to see the rest of the minority", func() error {
			info, err := n.Control.Nodes(t.Context())
			alive := 0
			for _, other := range info.Nodes {
				if other.State == api.NodeAlive {
					alive++
				}
			}
			if err == nil && alive != len(minority) {
				err = fmt.Errorf("%d nodes are alive", alive)
			}
			return err
		})
	}
	(&rig{Cluster: r.Cluster, nodes: minority}).refused(t, revoked)
	kit.Check(t, netfault.Unite(r.Net, 6, 7, 8))
	r.waitJoined(t)
	r.refused(t, revoked)
	_, fresh := r.nodes[8].CreateSession(t, "bob", time.Hour)
	_ = r.nodes[7].mustOpen(t, fresh, 0).conn.Close()
}

var cut = flag.Duration("cut", 10*time.Second, "how long TestPartition disconnects a node")

// A session that starts at a disconnected node ends when the network is back, because the others have killed its subject.
func TestPartition(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 5, Service: harness.ServesWhileCutOff})
	_, creds := r.nodes[0].CreateSession(t, "alice", time.Hour)
	streams := r.openAll(t, creds, 0)
	lost := r.nodes[4]
	// The client runs on the agent's host and stays connected.
	kit.Check(t, netfault.Cut(r.Net, 4))
	until := time.Now().Add(*cut)
	_, hidden := lost.CreateSession(t, "alice", time.Hour)
	_, res := r.nodes[1].KillJSON(t, "--subject", "alice", "--wait", "1s")
	if res.Code != 3 || !strings.Contains(res.Stderr, lost.Name) {
		t.Errorf("status %d, want 3 and the name of the disconnected node:\n%s", res.Code, res.Stderr)
	}
	for _, s := range streams[:4] {
		s.mustEnd(t)
	}
	time.Sleep(time.Until(until))
	if !streams[4].live(t) {
		t.Error("the disconnected node ended a session without a reason")
	}
	mended := hostclock.Clock{}.Boot()
	kit.Check(t, netfault.Mend(r.Net, 4))
	after := streams[4].mustEnd(t).Sub(mended)
	t.Logf("disconnected for %v: the kill reached the node %v after the network was back", *cut, after.Round(time.Millisecond))
	if after > 10*time.Second { // the log has the exact time
		t.Errorf("the kill reached the node only after %v", after)
	}

	r.waitJoined(t)
	r.refused(t, creds)
	r.refused(t, hidden)
}

// Sessions end at the same time on all nodes, although their wall clocks are hours apart.
func TestDeadlinesOfWrongClocks(t *testing.T) {
	t.Parallel()
	offsets := []time.Duration{0, 2 * time.Hour, -2 * time.Hour, time.Hour, -90 * time.Minute}
	r := newRig(t, harness.ClusterConfig{Nodes: 5, Wrapper: func(i int) []string {
		return []string{"/usr/bin/env", "CURFEW_TEST_WALL_OFFSET=" + offsets[i].String()}
	}})

	// The sessions run side by side, so that each can leave much time for its connections.
	const ttl = 12 * time.Second
	type visit struct {
		creds            harness.Credentials
		streams          []*stream
		earliest, latest session.Instant // of the deadline
	}
	visits := make([]visit, len(r.nodes))
	for maker, n := range r.nodes {
		v := &visits[maker]
		v.earliest = hostclock.Clock{}.Boot().Add(ttl)
		_, v.creds = n.CreateSession(t, fmt.Sprintf("user%d", maker), ttl)
		v.latest = hostclock.Clock{}.Boot().Add(ttl)
		v.streams = r.openAll(t, v.creds, 100*time.Millisecond)
	}

	var spreads []time.Duration
	for maker, v := range visits {
		var ends []session.Instant
		for _, s := range v.streams {
			ends = append(ends, s.mustEnd(t))
			if late := s.lastWorked().Sub(v.latest); late > time.Second { // a wall clock would add hours
				t.Errorf("made at node %d: %s answers %v after the deadline", maker+1, r.place(s.node.Name), late)
			}
		}

		if late := slices.Max(ends).Sub(v.latest); late > 5*time.Second { // twice the promise for a stopped proxy
			t.Errorf("made at node %d: a client saw the end %v after the deadline", maker+1, late)
		}

		first := slices.Min(ends)
		if first < v.earliest {
			t.Errorf("made at node %d: a connection ended %v early", maker+1, v.earliest.Sub(first))
		}
		spreads = append(spreads, slices.Max(ends).Sub(first))
		r.refused(t, v.creds)
	}
	slices.Sort(spreads)
	t.Logf("five nodes, wall clocks up to 4 h apart: ends of a session are %v apart (median), %v (most)", spreads[2], spreads[4])
	if skews := r.nodes[0].events(t, api.EventClockSkew); len(skews) < 4 {
		t.Errorf("%d clock alarms at the first node, want one for each other: %+v", len(skews), skews)
	}
}

// Activity at one node keeps a session alive at all nodes. A session without activity ends at all nodes.
func TestIdleOverNodes(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	const idle = 4 * time.Second
	_, creds := r.nodes[0].CreateSession(t, "alice", time.Hour, "--idle", idle.String())
	busy := r.nodes[2].mustOpen(t, creds, 100*time.Millisecond) // first, to keep the session alive
	silent0 := r.nodes[0].mustOpen(t, creds, 0)
	silent1 := r.nodes[1].mustOpen(t, creds, 0)

	time.Sleep(3 * idle) // longer than the idle timeout
	for _, s := range []*stream{silent0, silent1, busy} {
		if !s.live(t) {
			t.Fatalf("the connection at %s ended while the session was active", s.node.Name)
		}
	}
	stopped := busy.lastWorked()
	_ = busy.conn.Close() // the last activity of the session
	ends := []session.Instant{silent0.mustEnd(t), silent1.mustEnd(t)}
	for _, end := range ends {
		if d := end.Sub(stopped); d < idle/2 {
			t.Errorf("cut %v after the last use, idle timeout %v", d, idle)
		}
	}
	t.Logf("idle timeout %v: ended %v and %v after the last use", idle, ends[0].Sub(stopped).Round(time.Millisecond), ends[1].Sub(stopped).Round(time.Millisecond))
	r.refused(t, creds)
}
