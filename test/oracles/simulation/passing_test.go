// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func (f *fleet) signIn(h *host) session.ID {
	s := session.Session{ID: session.NewID(), Identity: session.Identity{Issuer: "https://idp", Subject: "user"}}
	copy(s.Key[:], s.ID[:])
	_, err := h.table.Create(s, 24*time.Hour)
	f.must(err)
	time.Sleep(100 * time.Millisecond)
	return s.ID
}

// kill ends a session, and reports whether the command would exit with 0.
func (f *fleet) kill(h *host, id session.ID) bool {
	began := h.clock.Boot()
	if _, err := h.table.End(id, session.End{Reason: session.ReasonKilled}); err != nil {
		return false
	}
	res := api.KillResult{Sessions: []session.ID{id}, Verified: true}
	res.Nodes = h.KilledNodes(f.t.Context(), api.KillRequest{}, res, began, nil)
	return res.Totals().Verified
}

func (f *fleet) wantKill(h *host, id session.ID, want bool) {
	f.t.Helper()
	if got := f.kill(h, id); got != want {
		f.t.Fatalf("a kill at %s exits with 0: %v, want %v", h.name, got, want)
	}
}

// nobodyAdmits checks for some time that no host would admit the sessions.
func (f *fleet) nobodyAdmits(during time.Duration, ids ...session.ID) {
	f.t.Helper()
	for until := time.Now().Add(during); time.Now().Before(until); time.Sleep(20 * time.Millisecond) {
		for _, h := range f.hosts {
			if h.serves() && slices.ContainsFunc(ids, h.has) {
				f.t.Fatalf("%s admits a session whose kill has exited with 0", h.name)
			}
		}
	}
}

func (h *host) has(id session.ID) bool {
	_, err := h.table.ByID(id)
	return err == nil
}

// The hosts that were passed over meet only each other, and a new member.
func TestPassedHostsWaitForTheKill(t *testing.T) {
	inFleet(t, 5, func(f *fleet) {
		id, off := f.signIn(f.hosts[0]), slices.Clone(f.hosts[:2])
		f.stop(f.hosts[4]) // so the others remember few running nodes
		f.stop(off...)
		f.start(f.hosts[4])
		f.settle()
		f.wantKill(f.hosts[2], id, true)
		off = append(off, f.join())
		f.split(off...)
		f.start(off...)
		f.nobodyAdmits(20*time.Second, id)
		off[0].crash()
		f.start(off[0])
		f.nobodyAdmits(20*time.Second, id)
		f.split()
		f.settle()
		f.nobodyAdmits(time.Second, id)
	})
}

// Three of five have the kill, but the other two could return as two of three.
func TestPassingCountsTheMembersAtTheStop(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		f.stop(f.hosts[1:]...)
		f.start(f.join(), f.join())
		f.settle()
		f.wantKill(f.hosts[0], f.signIn(f.hosts[0]), false)
	})
}

// The killing node has not heard of the return, but another one has.
func TestPassingEndsWithTheReturn(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		a, b, c := f.hosts[0], f.hosts[1], f.hosts[2]
		id := f.signIn(a)
		f.stop(c)
		f.net.Cut(a.identity.ID(), c.identity.ID(), true)
		f.net.Cut(c.identity.ID(), a.identity.ID(), true)
		f.start(c)
		f.wait("the host serves", c.serves)
		f.split(c)
		f.wantKill(a, id, false)
		f.wantKill(b, f.signIn(b), false)
	})
}

func TestPassingNeedsAPromise(t *testing.T) {
	for name, switchOff := range map[string]func(*fleet, *host){
		"a crash": func(_ *fleet, h *host) { h.crash() },
		"start_alone": func(f *fleet, h *host) {
			h.crash()
			h.alone = true
			f.start(h)
			f.settle()
			f.stop(h)
		},
		"a failed disk": func(f *fleet, h *host) {
			f.must(os.Rename(h.dir, h.dir+".gone"))
			f.stop(h)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 3, func(f *fleet) {
				switchOff(f, f.hosts[2])
				f.settle()
				f.wantKill(f.hosts[0], f.signIn(f.hosts[0]), false)
			})
		})
	}
}

func TestPassedHostsComeUpAgain(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		var stopping sync.WaitGroup
		for _, h := range f.hosts {
			stopping.Go(func() { f.stop(h) })
		}
		stopping.Wait()
		f.start(f.hosts...)
		f.settle()
		f.stop(f.hosts...)
		f.start(f.hosts[0])
		for _, lost := range f.hosts[1:] {
			f.remove(lost)
		}
		f.settle()
	})
}

// Operators stop, start, add and remove hosts and replace the authority, while hosts crash and the network splits.
func TestPassingAtRandom(t *testing.T) {
	inFleet(t, 4, func(f *fleet) {
		rng := rand.New(rand.NewPCG(harness.Seed(), 6))
		var final []session.ID
		passed := 0
		for round := range 6 {
			var live []session.ID
			for range 10 {
				live = append(live, f.signIn(f.hosts[0]))
			}
			for _, id := range live {
				f.trouble(rng)
				if h := f.hosts[rng.IntN(len(f.hosts))]; h.serves() && f.kill(h, id) {
					final = append(final, id)
					passed += len(f.hosts) - 1 - len(h.Reachable())
				}
				f.nobodyAdmits(draw(rng, time.Millisecond, 2*time.Second), final...)
			}
			f.split()
			f.start(slices.DeleteFunc(slices.Clone(f.hosts), func(h *host) bool { return h.Node != nil })...)
			f.nobodyAdmits(3*time.Second, final...)
			f.settle()
			f.stop(f.hosts[1])
			if id := f.signIn(f.hosts[0]); f.kill(f.hosts[0], id) {
				final, passed = append(final, id), passed+1
			}
			switch round % 3 {
			case 0:
				f.start(f.join())
			case 1:
				f.replaceAuthority()
			default:
				f.remove(f.hosts[2])
			}
			f.settle()
		}
		f.t.Logf("%d kills with exit status 0 passed over %d hosts", len(final), passed)
		if passed == 0 {
			f.t.Error("the run proves too little")
		}
	})
}

func (f *fleet) trouble(rng *rand.Rand) {
	h, other, x := f.hosts[rng.IntN(len(f.hosts))], f.hosts[rng.IntN(len(f.hosts))], rng.IntN(10)
	switch {
	case h.Node == nil:
		f.start(h)
	case x < 3:
		f.stop(h)
	case x < 4:
		h.crash()
	case x < 6:
		f.split(h, other)
	default:
		f.split()
	}
}

func TestPassingDoesNotBlockARestartWhileMostAreOff(t *testing.T) {
	inFleet(t, 5, func(f *fleet) {
		f.stop(f.hosts[2:]...)
		f.stop(f.hosts[0])
		f.start(f.hosts[0])
		f.settle()
	})
}

func TestPassingSurvivesACrashJustBeforeTheStop(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		for range 8 {
			f.split(f.hosts[1])
			f.stop(f.hosts[2])
			f.split()
			f.settle()
			time.Sleep(10 * time.Second) // until the record has spread
			f.wantKill(f.hosts[0], f.signIn(f.hosts[0]), true)
			f.start(f.hosts[2])
			f.settle()
		}
	})
}

func TestPassingDoesNotCoverAQuestionToTheProvider(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		f.signIn(f.hosts[2])
		f.stop(f.hosts[2])
		for subject, want := range map[string]int{"user": 1, "another": 0} {
			who := session.Match{Issuer: "https://idp", Subject: subject}
			silent := f.hosts[0].Reconsider(f.t.Context(), session.Recheck{Match: who})
			if len(silent) != want {
				f.t.Errorf("%s: silent nodes %v, want %d", subject, silent, want)
			}
		}
	})
}

// A silent host uses up the time of a kill. At that very moment, another order is on its way to a healthy host.
func TestAKillBlamesNoHostThatIsBusyWithAnotherOrder(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		const wait = 300 * time.Millisecond
		a, silent := f.hosts[0], f.hosts[2]
		id := f.signIn(a)
		f.split(silent)

		began := a.clock.Boot()
		_, err := a.table.End(id, session.End{Reason: session.ReasonKilled})
		f.must(err)
		raised := make(chan error, 1)
		time.AfterFunc(wait-time.Millisecond/2, func() { // a message takes a millisecond
			raised <- a.Enforce(session.Cutoff{Subject: "bob", Origin: a.Origin(), Before: session.OriginTime(a.clock.Boot()),
				End: session.End{Reason: session.ReasonKilled}})
		})

		here := api.KillResult{Sessions: []session.ID{id}, Verified: true}
		nodes := a.KilledNodes(f.t.Context(), api.KillRequest{Timeout: api.Seconds(wait)}, here, began, nil)
		f.must(<-raised)
		if names := api.UnsettledNodes(nodes); !slices.Equal(names, []string{silent.name}) {
			f.t.Errorf("the kill blames %q", names)
		}
	})
}
