// SPDX-License-Identifier: Apache-2.0

//go:build linux

package confirm

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/internal/standing"
	"github.com/curfew-proxy/curfew/agent/hostclock"
	"github.com/curfew-proxy/curfew/agent/internal/fanout"
	"github.com/curfew-proxy/curfew/agent/internal/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/internal/roster"
	"github.com/curfew-proxy/curfew/agent/replication"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/gossip/pki"
)

// site has an authority, and members that store each order unless they are down.
type site struct {
	fanouttest.Cluster
	*Confirmer
	t *testing.T
}

func newSite(t *testing.T) *site {
	s := &site{t: t}
	f, keeper := s.add(0, "gw")
	nodes := func() (list []replication.Node) {
		for _, m := range f.Members.Others() {
			list = append(list, replication.Node{Name: string(m.ID), State: replication.MemberState(m.State)})
		}
		return list
	}
	unconfirmed := func(context.Context, session.Instant) []string {
		return roster.IDs(slices.DeleteFunc(f.Members.Others(), roster.Member.MayAnswer))
	}

	s.Confirmer = New(Config{Fanout: f, Standing: keeper, Clock: hostclock.Clock{},
		Nodes: nodes, Confirm: unconfirmed, ConfirmCutoffs: unconfirmed})
	return s
}

func idOf(n int) roster.ID { return roster.ID(fmt.Sprintf("%032x", n)) }

func (s *site) add(n int, name string) (*fanout.Fanout, *standing.Keeper) {
	f := s.Add(idOf(n), name)
	return f, standing.New(standing.Config{Dir: s.t.TempDir(), Fanout: f, Clock: hostclock.Clock{}})
}

// addMember adds one that answers a removal with an error, or with nil.
func (s *site) addMember(n int, name string, err error) *fanout.Fanout {
	f, _ := s.add(n, name)
	AskToRemove.Handle(f, func(context.Context, roster.ID, []byte) (fanout.Nothing, error) { return fanout.Nothing{}, err })
	return f
}

func statesOf(nodes []api.KilledNode) map[roster.ID]string {
	states := map[roster.ID]string{}
	for _, n := range nodes {
		states[roster.ID(n.ID)] = strings.TrimSpace(n.State + " " + n.Error)
	}
	return states
}

func TestRemovalHasAnOutcomeForEachMember(t *testing.T) {
	s := newSite(t)
	s.addMember(1, "db", nil)
	s.addMember(2, "db", nil)
	s.addMember(3, "full", fmt.Errorf("%w: no space", pki.ErrNotStored))
	s.addMember(4, "cut off", nil)
	s.SetState(idOf(2), roster.Down)
	s.SetError(idOf(4), errors.New("timeout"))

	want := map[roster.ID]string{idOf(1): api.KillAcknowledged, idOf(2): api.KillSilent,
		idOf(3): api.KillUnstored + " no space", idOf(4): api.KillSilent}
	if got := statesOf(s.Confirmer.Removals(t.Context(), 0, nil)); !maps.Equal(got, want) {
		t.Errorf("the outcomes are %v, want %v", got, want)
	}
}

func TestOrderWaitsForAMemberThatOnlyAnotherNodeKnows(t *testing.T) {
	s := newSite(t)
	other := s.addMember(1, "db", nil)
	if missing := s.Ends(t.Context(), 1); len(missing) > 0 {
		t.Fatalf("all have stored the order, but it names %+v", missing)
	}

	for n := range 2 * maxUnknown {
		other.Members.Introduce(roster.Entry{ID: idOf(100 + n), Name: "new"})
	}
	missing := s.Ends(t.Context(), 1)
	if len(missing) != maxUnknown || missing[0].Name != "new" || missing[0].State != api.KillSilent {
		t.Errorf("the order names %d members: %+v", len(missing), missing)
	}
}

func TestAMemberDoesNotConfirmForItsNamesake(t *testing.T) {
	s := newSite(t)
	s.addMember(1, "db", nil)
	s.addMember(2, "db", nil)
	s.SetState(idOf(1), roster.Down)

	want := map[roster.ID]string{idOf(0): api.KillAcknowledged, idOf(1): api.KillSilent, idOf(2): api.KillAcknowledged}
	if got := statesOf(s.AllNodes(s.Ends(t.Context(), 1))); !maps.Equal(got, want) {
		t.Errorf("the outcomes are %v, want %v", got, want)
	}
}
