// SPDX-License-Identifier: Apache-2.0

package standing

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/test/kit/fakenode"
)

// readyEngine has compared its sessions with all nodes.
type readyEngine struct{}

func (readyEngine) Ready() bool                           { return true }
func (readyEngine) Compare(context.Context, string) error { return nil }
func (readyEngine) MembersChanged()                       {}
func (readyEngine) Forget(string)                         {}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newMembers returns three members with one secret. Each has the records of all.
func newMembers(t *testing.T, secret string) (first, second, third *Keeper) {
	var cluster fanouttest.Cluster
	var all []*Keeper
	for i := range 3 {
		dir := t.TempDir()
		must(t, os.Chmod(dir, 0o700))
		identity, err := pki.Open(pki.Config{Dir: dir, Name: fmt.Sprint("node", i), Hosts: func() []string { return nil }})
		must(t, err)
		must(t, identity.JoinBySecret(nil, strings.Repeat(secret, 32), false, func() error { return nil }))

		table, err := session.NewTable(session.TableConfig{Clock: stoppedClock{}})
		must(t, err)

		cluster.Removals = identity
		k := New(Config{Dir: dir, Fanout: cluster.Add(roster.ID(identity.ID()), fmt.Sprint("node", i)), Identity: identity,
			Clock: stoppedClock{}, Paused: func() time.Duration { return 0 }, Log: slog.New(slog.DiscardHandler),
			Table: table, Agent: withLeftovers{}, Partition: withLeftovers{}})
		must(t, k.Load(netip.MustParseAddrPort("10.0.0.1:1"), nil))
		k.Connect(readyEngine{})
		k.catchUp.done.Store(true)
		all = append(all, k)
	}

	for _, k := range all {
		k.spread(t.Context(), k.ownRecord())
	}
	return all[0], all[1], all[2]
}

func TestOnlyMembersMakeRecords(t *testing.T) {
	first, victim, thief := newMembers(t, "a")
	stranger, _, _ := newMembers(t, "b")

	later := claims{Version: math.MaxInt64, Addr: "10.0.0.9:1"}
	own, err := seal(thief.cfg.Identity, later)
	must(t, err)
	foreign, err := seal(stranger.cfg.Identity, later)
	must(t, err)
	forged := own.sealed
	forged.Certificate = victim.ownRecord().sealed.Certificate

	_, err = first.cfg.Identity.Remove(string(thief.self), "thief")
	must(t, err)
	first.Forget(thief.self)

	for what, s := range map[string]sealed{"forged": forged, "foreign": foreign.sealed, "removed": own.sealed, "empty": {}} {
		if first.learnRecords([]sealed{s}) {
			t.Errorf("a record is taken: %s", what)
		}
	}
	if first.RecordOf(thief.self).id != "" {
		t.Error("the record of the removed node stays")
	}

	beforeReset := victim.ownRecord().sealed
	if err := first.Reset(nil); err != nil || first.learnRecords([]sealed{beforeReset}) {
		t.Errorf("a record outlives a reset: %v", err)
	}
}

// Only a new node learns the members that only another node knows, up to a limit.
func TestMembersWithoutARecord(t *testing.T) {
	first, second, _ := newMembers(t, "a")
	for i := range 2 * maxHearsay {
		id := roster.ID(fmt.Sprintf("%032x", i))
		second.members.Introduce(roster.Entry{ID: id, Name: "old", Addr: "10.0.1.1:1", Stopped: true})
	}

	must(t, first.compareRecords(t.Context(), second.self))
	if got := len(first.members.Others()); got != 2 {
		t.Errorf("an established node has %d other members", got)
	}

	first.catchUp.done.Store(false)
	must(t, NoteBehind(first.cfg.Dir))
	for range 2 {
		must(t, first.compareRecords(t.Context(), second.self))
	}
	if got := len(first.members.Others()); got != 2+maxHearsay {
		t.Errorf("a new node has %d other members", got)
	}
}

func TestOnlyANodeThatHasServedPromises(t *testing.T) {
	for _, ready := range []bool{true, false} {
		first, _, third := newMembers(t, "a")
		third.AnnounceStop(ready)

		record := first.RecordOf(third.self)
		if record.MayBePassed() != ready || !record.Stopped || string(first.Leftovers()[third.self]) != "a statement" {
			t.Errorf("ready: %t, record: %+v", ready, record.claims)
		}
	}
}

type withLeftovers struct{ fakenode.Agent }

func (withLeftovers) Leftovers() []byte { return []byte("a statement") }
