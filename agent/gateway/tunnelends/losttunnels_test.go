// SPDX-License-Identifier: Apache-2.0

package tunnelends

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestOnlyOpenNamedTunnelsAreCut(t *testing.T) {
	open := &session.Connection{ID: 1, Tunnel: 7}
	direct := &session.Connection{ID: 2}
	killed := &session.Connection{ID: 3, Tunnel: 8}
	killed.SetCause(session.ReasonConnectionKilled)
	resetByTheNode := &session.Connection{ID: 4, Tunnel: 9}
	resetByTheNode.Activity.LastPayload = func(session.Leg) session.Instant { return 0 }

	var cut []uint64
	c := NewCutter(CutterConfig{
		Connections: func(session.ID) []*session.Connection {
			return []*session.Connection{open, direct, killed, resetByTheNode, {ID: 5, Tunnel: 10}}
		},
		Fanout: fanout.Alone("here", "here"),
		Cut:    func(_ context.Context, c *session.Connection, _ error) { cut = append(cut, c.ID) },
	})

	err := c.Report(t.Context(), session.Session{}, api.LostTunnels{Tunnels: []session.TunnelID{0, 7, 8, 9}})
	if err != nil || !slices.Equal(cut, []uint64{open.ID}) {
		t.Errorf("cut %v: %v", cut, err)
	}
}

func TestOnePersonCannotFloodTheOtherNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cluster fanouttest.Cluster
		asked := 0
		NewCutter(CutterConfig{Fanout: cluster.Add("there", "there"), Connections: func(session.ID) []*session.Connection {
			asked++
			return nil
		}})
		c := NewCutter(CutterConfig{
			Connections: func(session.ID) []*session.Connection { return nil },
			Fanout:      cluster.Add("here", "here"),
		})
		report := func(subject string) error {
			s := session.Session{Identity: session.Identity{Subject: subject}}
			return c.Report(t.Context(), s, api.LostTunnels{Tunnels: []session.TunnelID{1}, AllNodes: true})
		}

		if report("mallory") != nil || report("mallory") == nil || report("alice") != nil || asked != 2 {
			t.Errorf("the others were asked %d times", asked)
		}

		time.Sleep(2 * askPause)
		if err := report("mallory"); err != nil {
			t.Error(err)
		}
	})
}
