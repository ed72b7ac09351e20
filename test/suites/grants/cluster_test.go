// SPDX-License-Identifier: Apache-2.0

//go:build linux

package grants

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// pair is a cluster whose service echo needs the grant. Commands go to the node front, and users to the node back.
type pair struct {
	*harness.Cluster
	front, back *harness.Node
}

// startPair sets the wall clock of the node back wrong by an offset.
func startPair(t *testing.T, offset time.Duration) *pair {
	offsets := []time.Duration{0, offset}
	c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Extra: declared, Allow: needsGrant,
		Wrapper: func(i int) []string { return []string{"env", "CURFEW_TEST_WALL_OFFSET=" + offsets[i].String()} }})
	c.Nodes[1].Args = nil // it has joined
	return &pair{c, c.Nodes[0], c.Nodes[1]}
}

func (p *pair) newHolder(t *testing.T, name string) holder {
	t.Helper()
	return newHolder(t, p.front.Agent, name, p.back.Agent)
}

func TestNoRacingConnectionSurvives(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	p := startPair(t, 0)
	alice := p.newHolder(t, "alice")

	for range 5 {
		conns := p.connectDuring(t, alice, func() { revoke(t, p.front.Agent, alice.grant) })
		for c := range conns {
			probe.MustBeCut(t, c)
		}
		alice.grant = give(t, p.front.Agent, "alice", time.Hour, p.back.Agent)
	}
}

func TestServiceOfANodeFindsGrantsFromOtherNodes(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	p := startPair(t, 0)
	alice := p.newHolder(t, "alice")
	revoke(t, p.front.Agent, alice.grant)

	for _, action := range []string{"grant", "revoke"} {
		found := p.back.MustCurfew(t, "audit", "--action", action, "--service", "echo."+p.back.Name)
		mustContain(t, found.Stdout, alice.grant)
	}
}

// connectDuring opens connections at both nodes until they refuse, and calls end meanwhile.
func (p *pair) connectDuring(t *testing.T, h holder, end func()) <-chan net.Conn {
	const dialers, attempts = 4, 50
	conns := make(chan net.Conn, dialers*attempts)
	defer close(conns)

	var ended atomic.Bool
	var dialing sync.WaitGroup
	defer dialing.Wait()
	defer ended.Store(true)
	for i := range dialers {
		dialing.Go(func() {
			for n := 0; n < attempts && !ended.Load(); n++ {
				c, err := h.dial(t, p.Nodes[i%2])
				if probe.StateOf(err) == probe.Hangs {
					t.Errorf("a racing connection hangs: %v", err)
				}
				if err != nil {
					return
				}
				conns <- c
			}
		})
	}

	kit.Eventually(t, "the first connection", func() bool { return len(conns) > 0 })
	end()
	return conns
}

// By the wall clock of the node back, each grant is over before it begins.
func TestMemberLosesNoGrantAndNoRevocation(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	p := startPair(t, 2*time.Hour)
	valid := p.newHolder(t, "valid")
	revoked := p.newHolder(t, "revoked")

	p.back.Stop(t)
	restore := backUp(t, p.back.Agent)
	p.back.Run(t)
	p.WaitJoined(t, p.Nodes...)
	revoked.connect(t, p.back)
	revoke(t, p.front.Agent, revoked.grant)

	p.back.Stop(t)
	restore()
	p.back.Run(t)
	revoked.mustBeRefused(t, p.back)
	valid.connect(t, p.back)

	p.back.Kill(t) // it cannot report its end
	p.front.MustCurfew(t, "cluster", "remove", p.back.Name)
	if r := p.front.Curfew(t, "revoke", valid.grant); r.Code != 3 {
		t.Errorf("the revocation claims success, although it can't reach the removed node: %+v", r)
	} else {
		mustContain(t, r.Stderr, "may still be serving users: "+p.back.Name)
	}
}

func TestRevocationInAPartition(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	p := startPair(t, -time.Hour)
	alice := p.newHolder(t, "alice")
	long := alice.connect(t, p.back)
	short, earliest, latest := p.connectForAMoment(t)
	kit.Check(t, netfault.Split(p.Net, 1))

	r := p.front.Curfew(t, "revoke", alice.grant, "--wait", "200ms")
	if r.Code != 3 {
		t.Errorf("in the partition: %+v", r)
	}
	mustContain(t, r.Stderr, p.back.Name, "run this on that node: curfew revoke "+alice.grant)
	alice.mustBeRefused(t, p.front)

	mustEndBetween(t, earliest, latest, func() bool { return !probe.IsCut(t, short) })
	kit.Check(t, probe.Echo(long))

	// Otherwise the node can count as down just after WaitJoined, and an order does not wait for such a node.
	kit.Eventually(t, "the node to count as down", func() bool {
		info := kit.Must(p.front.Control.Nodes(t.Context()))(t)
		return slices.ContainsFunc(info.Nodes, func(n api.NodeInfo) bool { return n.State == api.NodeDead })
	})

	kit.Check(t, netfault.Unite(p.Net, 1))
	p.WaitJoined(t, p.Nodes...)
	revoke(t, p.front.Agent, alice.grant)
	probe.MustBeCut(t, long)
}
