// SPDX-License-Identifier: Apache-2.0

package sshcerts

import (
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/accounts/sshledger"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
)

type emptyLedger struct{ sshledger.Ledger }

func (emptyLedger) Valid(h sshledger.Holder) records { return records{Holder: h} }
func (emptyLedger) Learn(records)                    {}
func (emptyLedger) All() []records                   { return nil }

type setClock struct {
	session.Clock
	now session.Instant
}

func (c *setClock) Boot() session.Instant { return c.now }

func TestRecordsAreCompleteOnlyWithEachReplica(t *testing.T) {
	var cluster fanouttest.Cluster
	clock := &setClock{now: session.Instant(0).Add(time.Hour)}
	replicas := []roster.ID{"b"}
	add := func(id roster.ID, restarted bool) *Exchange {
		return New(Config{Ledger: emptyLedger{}, Clock: clock, Fanout: cluster.Add(id, string(id)),
			HadSessions: restarted, Replicas: func(string) []roster.ID { return replicas }})
	}
	here := add("a", false)
	add("b", true)
	cluster.Add("old", "old")
	expect := func(when string, want bool) {
		t.Helper()
		if got := here.Swap(session.Session{}, "ssh"); got != want {
			t.Errorf("%s: complete is %t", when, got)
		}
	}

	expect("a replica has just restarted", false)
	clock.now = clock.now.Add(sshledger.Life)
	expect("its certificates have expired", true)
	cluster.SetError("b", errors.New("lost"))
	expect("it is silent", false)
	replicas = []roster.ID{"old"}
	expect("a replica has an earlier release", false)

	replicas = nil
	here.Resume(here.State())
	expect("after an upgrade", true)
	here.Resume(State{})
	expect("after an upgrade from an earlier release", false)
}

// learningLedger notes the accounts that it learns of.
type learningLedger struct {
	emptyLedger
	learnt []string
}

func (l *learningLedger) Learn(r records) {
	for _, c := range r.Certificates {
		l.learnt = append(l.learnt, c.Account)
	}
}

func (*learningLedger) Certified(_ session.Session, _ string, _ netip.AddrPort, all []session.Grant) []session.Grant {
	return all[:1]
}

func TestAReplicaThatFallsSilentDuringALoginMayHaveCertifiedAll(t *testing.T) {
	for silentAfter, want := range map[time.Duration][]string{time.Minute: {"deploy", "rescue"}, loginGraceTime: nil} {
		var cluster fanouttest.Cluster
		var ledger learningLedger
		clock := new(setClock)
		New(Config{Ledger: emptyLedger{}, Clock: clock, Fanout: cluster.Add("b", "b")})
		here := New(Config{Ledger: &ledger, Clock: clock, Fanout: cluster.Add("a", "a"),
			Replicas: func(string) []roster.ID { return []roster.ID{"b"} }})

		here.Narrow(session.Session{}, "ssh", netip.AddrPort{}, []session.Grant{{Account: "deploy"}, {Account: "rescue"}})
		clock.now = clock.now.Add(silentAfter)
		here.recheck(t.Context())
		cluster.SetError("b", errors.New("lost"))
		here.recheck(t.Context())

		if !slices.Equal(ledger.learnt, want) {
			t.Errorf("silent after %v: the connection may use %v, want %v", silentAfter, ledger.learnt, want)
		}
	}
}
