// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakekill"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// longSilence is more than a strict host needs to be passed over.
const longSilence = 30 * time.Second

func (f *fleet) setStrict(strict bool, hosts ...*host) {
	for _, h := range hosts {
		h.strict.Store(strict)
		h.Publish()
	}
	time.Sleep(3 * time.Second)
}

// waitLapsed also waits until all other hosts take the silent ones for dead. One that misses the gossip needs longer.
func (f *fleet) waitLapsed(silent ...*host) {
	time.Sleep(longSilence)
	for _, h := range f.hosts {
		f.wait(h.name+" has given up the silent hosts", func() bool {
			return slices.Contains(silent, h) || len(h.Reachable()) == len(f.hosts)-len(silent)-1
		})
	}
	time.Sleep(time.Second) // the engine follows
}

func TestLeaseOfASilentHostRunsOut(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		a, silent := f.hosts[0], f.hosts[2]
		f.setStrict(true, silent)
		early, id := f.signIn(a), f.signIn(a)
		f.split(silent)
		time.Sleep(12 * time.Second)
		f.wantKill(a, early, false)
		f.waitLapsed(silent)
		f.wantKill(a, id, true)
		if !silent.cut.Load() {
			f.t.Error("the host has kept its connections")
		}
		byGroup := a.KilledNodes(f.t.Context(), api.KillRequest{Group: "g"}, api.KillResult{}, a.clock.Boot(), nil)
		if len(byGroup) != 1 || byGroup[0].State != api.KillSilent {
			f.t.Errorf("a kill by group cannot know the host's sessions: %+v", byGroup)
		}
		f.setStrict(false, silent) // a reload does not free it
		f.nobodyAdmits(5*time.Second, id)
		f.split()
		f.nobodyAdmits(5*time.Second, id)
		f.settle()

		f.split(silent)
		time.Sleep(longSilence)
		f.wantKill(a, f.signIn(a), false)
		if !silent.serves() {
			f.t.Error("a host that is no longer strict does not serve")
		}
	})
}

func TestLeaseLastsWithOneWitness(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		a, c := f.hosts[0], f.hosts[2]
		f.setStrict(true, c)
		id := f.signIn(a)
		f.net.Cut(a.identity.ID(), c.identity.ID(), true)
		f.net.Cut(c.identity.ID(), a.identity.ID(), true)
		time.Sleep(longSilence)
		if !c.serves() {
			f.t.Error("a host with a majority does not serve")
		}
		f.split(c)
		time.Sleep(10 * time.Second)
		f.wantKill(a, id, false)
	})
}

func TestLeaseEndsWhenTheOthersStop(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		last := f.hosts[0]
		f.setStrict(true, f.hosts...)
		var stopping sync.WaitGroup
		for _, h := range f.hosts[1:] {
			stopping.Go(func() { f.stop(h) })
		}
		stopping.Wait()
		time.Sleep(longSilence)
		if !last.serves() || last.cut.Load() {
			f.t.Error("the last host does not serve")
		}
		f.stop(last)
		f.start(last)
		f.settle()
	})
}

// A minority is cut off for long. Its hosts restart and reload, and a new host joins it, before they meet the others.
func TestLeasesAtRandom(t *testing.T) {
	inFleet(t, 5, func(f *fleet) {
		rng := rand.New(rand.NewPCG(harness.Seed(), 7))
		var final []session.ID
		for round := range 3 {
			f.setStrict(true, f.hosts...)
			id, killer, side := f.signIn(f.hosts[0]), f.hosts[4], []*host{f.hosts[0], f.hosts[1+rng.IntN(3)]}
			f.split(side...)
			newcomer := f.join()
			f.split(append(side, newcomer)...)
			f.start(newcomer)
			f.waitLapsed(append(side, newcomer)...)
			f.wantKill(killer, id, true)
			final = append(final, id)
			for range 8 {
				f.nobodyAdmits(draw(rng, time.Millisecond, 4*time.Second), final...)
				f.trouble(rng)
				side[rng.IntN(2)].strict.Store(false)
			}
			f.split()
			f.start(slices.DeleteFunc(slices.Clone(f.hosts), func(h *host) bool { return h.Node != nil })...)
			f.nobodyAdmits(5*time.Second, final...)
			f.settle()
			f.remove(f.hosts[1+round])
			f.replaceAuthority()
			f.settle()
		}
	})
}

func TestLeasesLetHostsJoinWhileOneIsDead(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		f.setStrict(true, f.hosts...)
		f.hosts[2].crash()
		f.settle()
		f.start(f.join(), f.join())
		f.settle()
	})
}

// The node of a logout dies at once. When the silent host is back, the old session is past its deadline.
func TestPassedHostLosesItsExtension(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		a, witness, silent := f.hosts[0], f.hosts[1], f.hosts[2]
		f.setStrict(true, silent)
		s := session.Session{Key: session.Key{1}, Identity: session.Identity{Issuer: "https://idp", Subject: "user"}}
		old, err := silent.table.Create(s, 5*time.Minute)
		f.must(err)
		time.Sleep(time.Second)
		f.split(silent)
		s.Supersedes = old.ID
		extension, err := silent.table.Create(s, time.Hour)
		f.must(err)
		f.waitLapsed(silent)

		if res := a.signOut(f.t.Context(), old.ID); !res.Verdict.Over {
			f.t.Errorf("the sign-out is not over: %s", res.Problems())
		}
		a.crash()
		cutoff, _ := a.table.ExtensionsCutoff(old.ID)
		_, stored := witness.store.read()
		if !slices.ContainsFunc(stored, func(w session.Cutoff) bool { return w.Issuer == cutoff.Issuer }) {
			f.t.Error("the logout was confirmed before the witness had stored the cutoff")
		}
		time.Sleep(6 * time.Minute)
		f.split()
		f.wait("the host serves", silent.serves)
		f.nobodyAdmits(time.Second, extension.ID)
	})
}

// A member can be cut off for seconds before any other one notices it.
func TestExtensionsAreCoveredBeforeAHostCountsAsSilent(t *testing.T) {
	inFleet(t, 2, func(f *fleet) {
		a := f.hosts[0]
		id := f.signIn(a)
		f.split(a)
		f.must(a.signOut(f.t.Context(), id).Err)

		a.crash()
		cutoff, _ := a.table.ExtensionsCutoff(id)
		_, stored := a.store.read()
		if !slices.ContainsFunc(stored, func(w session.Cutoff) bool { return w.Issuer == cutoff.Issuer }) {
			f.t.Error("no cutoff covers the extensions")
		}
	})
}

// signOut gives the order that the agent gives for a sign-out.
func (h *host) signOut(ctx context.Context, id session.ID) kill.Result {
	orders := fakekill.Executor(kill.Config{Table: h.table, Clock: h.clock, Members: h.Node, Raise: h.Enforce})
	return orders.Do(ctx, kill.Request{Kind: kill.SignOut, Session: id, End: session.End{Reason: session.ReasonLogout}})
}
