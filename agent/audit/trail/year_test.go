// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit"
	"github.com/curfew-proxy/curfew/agent/audit/metrics"
	agentconfig "github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/faketable"
)

var (
	simulatedDays = flag.Int("days", 7, "the days that the tests of a year simulate")
	busyMinutes   = flag.Int("busy", 10, "the minutes of each simulated day in which the pool and the strangers act every second")
)

// office is a node with 500 people, a pool and strangers. It implements audit.Trail.
type office struct {
	*audit.Recorder
	people, pool []session.Session
	events       int

	mu      sync.Mutex
	entries []entry
	shares  shares
	noRoom  int // sums for lack of room
}

func (o *office) HasRoom(issuer, subject string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	return o.shares.hasRoom(account{issuer, subject, classConnection}, time.Now())
}

func (o *office) Add(r api.AuditRecord) {
	text, _ := json.Marshal(r) // all types have a JSON form
	o.mu.Lock()
	defer o.mu.Unlock()
	err := o.shares.take(&r, len(text), time.Now())
	o.entries = append(o.entries, entry{class: classOf(&r), record: text, err: err})
	if r.Repeats.NoRoom {
		o.noRoom++
	}
}

func (o *office) AddNow(context.Context, ...api.AuditRecord) error { return errors.ErrUnsupported }

func (o *office) take() (entries []entry) {
	o.mu.Lock()
	defer o.mu.Unlock()
	entries, o.entries = o.entries, nil
	return entries
}

func (o *office) source() netip.AddrPort {
	o.events++
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 20, 130, 140}), uint16(32768+o.events%28000))
}

// signIn signs n users in, whose names are as long as those of Okta.
func (o *office) signIn(n int) (list []session.Session) {
	for i := range n {
		name := fmt.Sprintf("first.last%03d", i)
		s := session.Session{ID: session.NewID(), Method: "browser", Identity: session.Identity{
			Issuer: "https://example.okta.com", Subject: fmt.Sprintf("00u1a2b3c4d5e6f7g%03d", i), UserName: name,
			Email: name + "@example.com"}}
		o.SessionCreated(s, s.Identity.Issuer, o.source().Addr())
		list = append(list, s)
	}
	return list
}

func (o *office) end(list []session.Session) {
	for _, s := range list {
		s.Ended = &session.End{Reason: session.ReasonAbsolute}
		o.SessionEnded(terminator.Outcome{Ending: session.Ending{Session: s}, Verified: true, Took: 250 * time.Microsecond})
	}
}

func (o *office) connect(s *session.Session, service string) {
	c := session.NewConnection(s.ID)
	c.Service, c.Source = service, o.source()
	c.Activity.BytesFromClient.Store(12_345)
	c.Activity.BytesFromUpstream.Store(1_234_567)
	o.Relayed(proxy.Relayed{Connection: c, Session: *s})
	o.ConnectionClosed(c, session.ReasonClientClosed, nil, nil)
}

var (
	strangerReasons = []session.Reason{"no-client-certificate", "unknown-key", "address-not-bound", "bad-handshake",
		"handshake-timeout", "unknown-service", "too-many", "not-plain-tcp"}
	errLongName = fmt.Errorf("no service has the name %q", strings.Repeat("x", 16_000))
)

// second is a second of the pool and of the strangers: ten connections and ten refusals.
func (o *office) second() {
	for range 10 {
		o.connect(&o.pool[0], "orders-db")
	}
	for range 10 {
		stranger := netip.AddrFrom4([4]byte{11, 200, byte(o.events >> 8), byte(o.events)})
		o.Refused(proxy.Refused{Source: netip.AddrPortFrom(stranger, o.source().Port()),
			Reason: strangerReasons[o.events%len(strangerReasons)], Err: errLongName})
	}
}

// minute simulates a minute of a day. On working days, each person uses two services every hour from 9 to 17.
func (o *office) minute(day, minute int) {
	if minute%(12*60) == 0 {
		o.end(o.pool)
		o.pool = o.signIn(1)
	}
	switch hour := minute / 60; {
	case day%7 >= 5 || minute%60 != 0:
	case hour == 17:
		o.end(o.people)
	case hour == 9:
		o.people = o.signIn(500)
		fallthrough
	case hour > 9 && hour < 17:
		for i := range o.people {
			o.connect(&o.people[i], "orders-db")
			o.connect(&o.people[i], "wiki")
		}
	}
	seconds := 1 // a sum is as long with one busy second a minute as with sixty, apart from its digits
	if minute < *busyMinutes {
		seconds = 60
	}
	for range seconds {
		o.second()
		time.Sleep(time.Minute / time.Duration(seconds))
	}
}

// With the default limits, no record is lost, and each class grows slowly enough to fit into its budget for ever.
func TestDefaultsHoldAYear(t *testing.T) {
	kit.Long(t)
	if simulateYear(t, int64(agentconfig.Default().Audit.MaxSize)<<20, 0.5) == 0 {
		t.Error("no sum says that room was short")
	}
}

// This is the size that docs/reference/audit.md advises for 8,000 accesses on each working day.
func TestAdvisedSizeHoldsAnExactYear(t *testing.T) {
	kit.Long(t)
	if sums := simulateYear(t, 4000<<20, 0); sums > 0 {
		t.Errorf("%d sums for lack of room", sums)
	}
}

// simulateYear returns the number of sums for lack of room. Used is the part of the connections' bucket that earlier
// weeks have filled.
func simulateYear(t *testing.T, maxSize int64, used float64) (noRoom int) {
	kit.SkipIfShort(t, "is slow")
	defaults := agentconfig.Default().Audit
	counters := metrics.New("test")
	synctest.Test(t, func(t *testing.T) {
		w := open(t, Config{Dir: t.TempDir(), Keep: defaults.Keep, MaxSize: maxSize})
		defer w.Close()
		w.state.Used.At = time.Now()
		w.state.Used.Bytes[classConnection] = int64(used * burst * budgets[classConnection].share * float64(maxSize))

		o := &office{shares: shares{byUser: map[account]*usage{}, all: w.state.Used,
			limits: func() (time.Duration, int64) { return defaults.Keep, maxSize }}}
		o.Recorder = audit.New(audit.Config{Node: "gateway-1", Trail: o, Log: slog.New(slog.DiscardHandler), Metrics: counters,
			Publish: func(api.Event) {}, Sessions: faketable.Empty(), Used: func(*session.Identity, *session.Connection) {}})
		var size [classes]float64
		for hour := range 24 * *simulatedDays {
			for minute := range 60 {
				o.minute(hour/24, hour%24*60+minute)
			}
			entries := o.take()
			w.append(entries)
			for _, e := range entries {
				if size[e.class] += float64(len(e.record) + len(`{"n":1234567,"prev":"","record":}`) + 65); e.err != nil {
					t.Fatalf("day %d: %v", hour/24+1, e.err)
				}
			}
			if err := w.tidy(); err != nil {
				t.Fatal(err)
			}

			o.mu.Lock()
			o.shares.learn(w.older+w.size, w.state.Used)
			noRoom = o.noRoom
			o.mu.Unlock()
		}
		years := float64(*simulatedDays) / 365
		for c, b := range budgets {
			room := (1 - burst) * b.share * float64(w.MaxSize)
			if t.Logf("%s: %.0f MiB a year, of %.0f", b.name, size[c]/years/(1<<20), room/(1<<20)); size[c]/years > room {
				t.Errorf("%s need more than their budget", b.name)
			}
		}
		total := float64(w.older+w.size) / years
		if t.Logf("%d events in %d days: %.0f MiB a year", o.events, *simulatedDays, total/(1<<20)); total > float64(w.MaxSize) {
			t.Error("the trail gets full")
		}
	})
	return noRoom
}
