// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// faulty is a Network that can replace the answers to requests. If request returns true, its result is the answer.
type faulty struct {
	Network
	mute    func(to string, data []byte) bool // loses a packet
	request func(ctx context.Context, to string) (reply []byte, err error, instead bool)
}

func (f *faulty) Send(to string, data []byte) error {
	if f.mute != nil && f.mute(to, data) {
		return nil
	}
	return f.Network.Send(to, data)
}

func (f *faulty) Request(ctx context.Context, to string, data []byte) ([]byte, error) {
	if f.request != nil {
		if b, err, instead := f.request(ctx, to); instead {
			return b, err
		}
	}
	return f.Network.Request(ctx, to, data)
}

// Regression test: a restarted node received a cutoff whose clock it did not know yet. It counted the cutoff as
// applied, and accepted users whose sessions the cutoff should have ended.
func TestNotReadyBeforeCutoffsAreApplied(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 2, nil)
		s.ready(t)
		v := s.create(t, "n0", 1, time.Hour, 0)
		s.same(t, time.Second)
		n0, n1 := s.nodes["n0"], s.nodes["n1"]
		n1.down()
		time.Sleep(time.Second)
		w := session.Cutoff{Subject: "user1", Origin: n0.engine.self, Before: session.OriginTime(n0.clock.Boot()), End: session.End{Reason: session.ReasonProvider}}
		if _, err := n0.engine.Raise(w); err != nil {
			t.Fatal(err)
		}
		until := time.Now().Add(3 * time.Second) // no clock is compared
		n1.conf = func(c *Config) {
			c.Network = &faulty{Network: c.Network, mute: func(string, []byte) bool { return time.Now().Before(until) }}
		}
		n1.start()
		for !n1.engine.Ready() {
			if time.Now().After(until.Add(2 * time.Second)) {
				t.Fatal("it is never ready")
			}
			time.Sleep(time.Millisecond)
		}
		if len(n1.table.Cutoffs()) != 1 || !s.ended(v)() {
			t.Error("ready without the cutoff")
		}
	})
}

// Regression test: one live member failed in each comparison, at once or after the timeout. The other nodes compared
// their sessions only with this one, and no longer with each other.
func TestOneBadMemberDoesNotStarveTheOthers(t *testing.T) {
	for name, bad := range map[string]func(context.Context) ([]byte, error){
		"error": func(context.Context) ([]byte, error) { return nil, errors.New("of another version") },
		"hangs": func(ctx context.Context) ([]byte, error) { <-ctx.Done(); return nil, ctx.Err() },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				s := newSim(t, 3, func(c *Config) {
					c.Network = &faulty{Network: c.Network, request: func(ctx context.Context, to string) ([]byte, error, bool) {
						if to != "n2" {
							return nil, nil, false
						}
						b, err := bad(ctx)
						return b, err, true
					}}
				})
				n0, n1 := s.nodes["n0"], s.nodes["n1"]
				eventually(t, 5*time.Second, "ready", func() bool { return n0.engine.Ready() && n1.engine.Ready() })
				time.Sleep(30 * time.Second)
				before := n0.counts.Of(CountRounds) + n1.counts.Of(CountRounds)
				time.Sleep(time.Minute)
				if n := n0.counts.Of(CountRounds) + n1.counts.Of(CountRounds) - before; n < 20 {
					t.Errorf("%d rounds in a minute", n)
				}
			})
		})
	}
}

// A node is not ready before it has all cutoffs, even if these need several replies.
func TestNotReadyBeforeAllCutoffsCame(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	simulate(t, func(t *testing.T) {
		s := newSim(t, 3, func(c *Config) {
			c.Network = &faulty{Network: c.Network, request: func(_ context.Context, to string) ([]byte, error, bool) {
				return nil, errors.New("not now"), to == "n1" // the others begin no rounds with it
			}}
		})
		s.ready(t)
		n0, n1, n2 := s.nodes["n0"], s.nodes["n1"], s.nodes["n2"]
		n1.down()
		const cutoffs = 5000
		for i := range cutoffs {
			w := session.Cutoff{Subject: strings.Repeat("s", 300) + strconv.Itoa(i), Origin: n0.engine.self, Before: session.OriginTime(n0.clock.Boot()), End: session.End{Reason: session.ReasonProvider}}
			if _, err := n0.engine.Raise(w); err != nil {
				t.Fatal(err)
			}
		}
		eventually(t, time.Minute, "known at the running node", func() bool { return len(n2.table.Cutoffs()) == cutoffs })
		n1.start()
		eventually(t, 10*time.Second, "ready", func() bool { return n1.engine.Ready() })
		if n := len(n1.table.Cutoffs()); n != cutoffs {
			t.Errorf("ready with %d cutoffs of %d", n, cutoffs)
		}
	})
}
