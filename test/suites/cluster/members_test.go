// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// sees returns a node's information about another node.
func (n *node) sees(t *testing.T, other string) api.NodeInfo {
	t.Helper()
	info := kit.Must(n.Control.Nodes(t.Context()))(t)
	for _, x := range info.Nodes {
		if x.Name == other {
			return x
		}
	}
	return api.NodeInfo{}
}

// A new session is valid at other nodes at once, even if they have not received it yet.
func TestSessionIsFoundElsewhere(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	kit.Check(t, netfault.Lose(r.Net, 60)) // other nodes receive sessions late
	late := 0
	for i := range 20 {
		_, creds := r.nodes[i%3].CreateSession(t, fmt.Sprint("user", i), time.Hour)
		s, err := r.nodes[(i+1)%3].open(t, creds, 0)
		if probe.IsEnd(t, err) {
			late++ // the request to other nodes can be lost, too
			continue
		}
		_ = s.conn.Close()
	}
	if late > 10 {
		t.Errorf("%d of 20 were refused, with 60 %% loss", late)
	}
	t.Logf("%d of 20 were refused, with 60 %% loss", late)
	kit.Check(t, netfault.Lose(r.Net, 0))
	harness.Eventually(t, "the links to recover from the loss", func() error { // each try has a new session
		_, creds := r.nodes[0].CreateSession(t, "alice", time.Hour)
		s, err := r.nodes[1].open(t, creds, 0)
		if err == nil {
			_ = s.conn.Close()
		}
		return err
	})
	_, creds := r.nodes[0].CreateSession(t, "alice", time.Hour)
	_ = r.nodes[1].mustOpen(t, creds, 0).conn.Close()
}

// A strict service at a node without a majority refuses connections and ends those it has. An available service continues. Both accept
// connections when the network is back.
func TestStrictService(t *testing.T) {
	t.Parallel()
	for _, strict := range []bool{true, false} {
		t.Run(fmt.Sprintf("strict %v", strict), func(t *testing.T) {
			t.Parallel()
			more := ", partition: available"
			if strict {
				more = ", partition: strict"
			}
			r := newRig(t, harness.ClusterConfig{Nodes: 3, Service: more, Cluster: ", strict_after: 2s"})
			_, creds := r.nodes[0].CreateSession(t, "alice", time.Hour)
			streams := r.openAll(t, creds, 10*time.Millisecond)
			lost := r.nodes[2]
			cut := hostclock.Clock{}.Boot()
			kit.Check(t, netfault.Cut(r.Net, 2))
			if !strict {
				time.Sleep(8 * time.Second) // longer than a strict service takes
				if !streams[2].live(t) {
					t.Error("an available service ended a connection")
				}
				_ = lost.mustOpen(t, creds, 0).conn.Close()
			} else {
				after := streams[2].mustEnd(t).Sub(cut)
				t.Logf("ended %v after the node was disconnected; twice strict_after is 4s", after)
				if after > 30*time.Second { // a fault made this longer than a minute
					t.Errorf("it took %v", after)
				}
				if _, err := lost.open(t, creds, 0); !probe.IsEnd(t, err) {
					t.Error("a strict service accepts connections without a majority")
				}
				if res := lost.Curfew(t, "nodes"); res.Code != 1 || !strings.Contains(res.Stdout, "strict services are refusing connections: echo") {
					t.Errorf("curfew nodes: %+v", res)
				}
				if len(lost.events(t, api.EventPartition)) == 0 {
					t.Error("no event about the partition")
				}
			}
			if !streams[0].live(t) || !streams[1].live(t) {
				t.Error("a connection ended at a node with a majority")
			}
			kit.Check(t, netfault.Mend(r.Net, 2))
			harness.Eventually(t, "the service to be open again", func() error {
				s, err := lost.open(t, creds, 0)
				if err == nil {
					_ = s.conn.Close()
				}
				return err
			})
		})
	}
}

// A node that stops in order leaves the cluster. Other nodes do not report it as missing.
func TestLeave(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	r.nodes[2].Stop(t)
	harness.Eventually(t, "the node to have left", func() error {
		if s := r.nodes[0].sees(t, r.nodes[2].Name).State; s != api.NodeLeft {
			return fmt.Errorf("it is %s", s)
		}
		return nil
	})
	if res := r.nodes[0].Curfew(t, "nodes"); res.Code != 0 {
		t.Errorf("curfew nodes reports a node that has left as missing: %+v", res)
	}
	r.nodes[2].Run(t)
	r.waitJoined(t)
}
