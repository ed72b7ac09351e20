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
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/cluster/standing"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
)

// site has an authority, and members that store each order unless they are down.
type site struct {
	fanouttest.Cluster
	*Confirmer
	t      *testing.T
	engine *engine
}

type engine struct {
	members *roster.Roster
	kill    func() []replication.NodeKill
	confirm func(until session.Instant) []string // nil: all reachable members confirm
}

func (e *engine) Unstored(time.Duration) error                              { return nil }
func (e *engine) Kill(context.Context, []session.ID) []replication.NodeKill { return e.kill() }

func (e *engine) Nodes() (list []replication.Node) {
	for _, m := range e.members.Others() {
		list = append(list, replication.Node{Name: string(m.ID), State: replication.MemberState(m.State)})
	}
	return list
}

func (e *engine) Confirm(_ context.Context, _, until session.Instant) []string {
	if e.confirm != nil {
		return e.confirm(until)
	}
	return roster.IDs(slices.DeleteFunc(e.members.Others(), roster.Member.MayAnswer))
}

// missing returns the members that don't confirm a kill without sessions.
func (s *site) missing() []api.KilledNode {
	return s.Kill(s.t.Context(), api.KillRequest{}, api.KillResult{}, 1, nil)
}

func newSite(t *testing.T) *site {
	s := &site{t: t}
	f, keeper := s.add(0, "gw")
	s.engine = &engine{members: f.Members}
	s.Confirmer = New(Config{Fanout: f, Standing: keeper, Clock: hostclock.Clock{}, Engine: s.engine})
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
	if missing := s.missing(); len(missing) > 0 {
		t.Fatalf("all have stored the order, but it names %+v", missing)
	}

	for n := range 2 * maxUnknown {
		other.Members.Introduce(roster.Entry{ID: idOf(100 + n), Name: "new"})
	}
	missing := s.missing()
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
	if got := statesOf(s.AllNodes(s.missing())); !maps.Equal(got, want) {
		t.Errorf("the outcomes are %v, want %v", got, want)
	}
}

// One member uses up the time of a kill. Another has answered at once, but is busy with the next order by then.
func TestKillBlamesNoMemberForTheTimeThatAnotherHasUsed(t *testing.T) {
	const roundTrip = 50 * time.Millisecond
	const timeout = replication.KillTimeout
	slow := idOf(1)
	healthy := idOf(2)

	for name, test := range map[string]struct {
		takes  time.Duration
		state  roster.State // of the slow member by then
		silent bool
		want   string
	}{
		"it stays silent":               {timeout, roster.Alive, true, api.KillSilent},
		"it goes down meanwhile":        {timeout, roster.Down, true, api.KillSilent},
		"it answers at the last moment": {timeout, roster.Alive, false, api.KillAcknowledged},
		"it answers just before":        {timeout - roundTrip/2, roster.Alive, false, api.KillAcknowledged},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t)
				s.addMember(1, "slow", nil)
				s.addMember(2, "healthy", nil)
				s.SetRoundTrip(roundTrip)

				var nextOrder session.Instant
				s.engine.kill = func() []replication.NodeKill {
					time.Sleep(test.takes)
					nextOrder = s.cfg.Clock.Boot()
					s.SetState(slow, test.state)

					outcomes := []replication.NodeKill{answered(slow), answered(healthy)}
					if test.silent {
						outcomes[0] = replication.NodeKill{Node: string(slow), Sessions: 1, Silent: true,
							State: replication.MemberState(test.state)}
					}
					return outcomes
				}
				s.engine.confirm = func(until session.Instant) (missing []string) {
					if test.silent {
						missing = append(missing, string(slow))
					}
					if until > nextOrder {
						missing = append(missing, string(healthy))
					}
					return missing
				}

				here := api.KillResult{Sessions: []session.ID{session.NewID()}}
				req := api.KillRequest{Subject: "alice", Timeout: api.Seconds(timeout)}
				got := statesOf(s.Kill(t.Context(), req, here, 1, nil))

				want := map[roster.ID]string{idOf(0): api.KillAcknowledged, slow: test.want,
					healthy: api.KillAcknowledged}
				if !maps.Equal(got, want) {
					t.Errorf("the outcomes are %v, want %v", got, want)
				}
			})
		})
	}
}

func answered(id roster.ID) replication.NodeKill {
	return replication.NodeKill{Node: string(id), State: replication.Alive, Sessions: 1, Acked: 1, Reported: 1}
}
