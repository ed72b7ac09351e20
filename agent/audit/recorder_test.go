// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/metrics"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
)

// rig is a Recorder with all that it has written.
type rig struct {
	*Recorder
	log    bytes.Buffer
	isFull bool

	mu      sync.Mutex
	records []api.AuditRecord
	events  []api.Event
}

var erin = session.Session{ID: session.ID{1}, Identity: session.Identity{Issuer: "https://sso.test", Subject: "00u1a2b3",
	UserName: "erin", UPN: "e.smith@corp.test", Email: "Erin@mail.test"}}

func (r *rig) HasRoom(_, _ string) bool      { return !r.isFull }
func (keptRecords) HasRoom(_, _ string) bool { return true }
func (*keptTrail) HasRoom(_, _ string) bool  { return true }
func (*fullTrail) HasRoom(_, _ string) bool  { return true }
func (noTrail) HasRoom(_, _ string) bool     { return true }

// sessions has the user of all ended sessions, and the users that all names mean.
type sessions struct {
	ended session.Identity
	known []session.Identity
}

func (s sessions) ByID(session.ID) (session.Session, error) {
	return session.Session{Identity: s.ended}, nil
}
func (s sessions) Resolve(session.Match) (_, _ []session.Identity) { return s.known, nil }

// newTest is New with defaults that know no session and tell nobody.
func newTest(c Config) *Recorder {
	c.Sessions = cmp.Or[Sessions](c.Sessions, sessions{})
	c.Used = func(*session.Identity, *session.Connection) {}
	if c.Publish == nil {
		c.Publish = func(api.Event) {}
	}
	return New(c)
}

func newRig() *rig {
	r := &rig{}
	r.Recorder = newTest(Config{Trail: r, Log: slog.New(slog.NewTextHandler(&r.log, nil)),
		Metrics:  metrics.New("test"),
		Sessions: sessions{ended: erin.Identity},
		Publish: func(e api.Event) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.events = append(r.events, e)
		}})
	return r
}

func (r *rig) Add(record api.AuditRecord) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.records = append(r.records, record)
}

func (r *rig) AddNow(_ context.Context, records ...api.AuditRecord) error {
	for _, record := range records {
		r.Add(record)
	}
	return nil
}

// written returns the actions of the records since the last call, each with its count.
func (r *rig) written() (list []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, record := range r.records {
		if n := record.Repeats; n != (api.AuditedRepeats{}) {
			record.Action += fmt.Sprintf("*%d/%d/%d", n.Count, n.Closed, n.BytesFromClient)
		}
		list = append(list, record.Action)
	}
	r.records = nil
	return list
}

func (r *rig) mustHaveWritten(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(r.written(), " "); got != want {
		t.Errorf("records: %q, want %q", got, want)
	}
}

func (r *rig) connect(times int, service, source string, end session.Reason) {
	for range times {
		c := session.NewConnection(erin.ID)
		c.Service, c.Source = service, netip.MustParseAddrPort(source)
		c.Activity.BytesFromClient.Store(10)
		r.Relayed(proxy.Relayed{Connection: c, Session: erin})
		r.ConnectionClosed(c, end, nil, nil)
	}
}

func (r *rig) end() {
	s := erin
	s.Ended = &session.End{Reason: session.ReasonKilled}
	r.SessionEnded(terminator.Outcome{Ending: session.Ending{Session: s}})
}

func TestRepeatedConnectionsAreSummedUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		r.connect(listedAccesses+99, "db", "10.0.0.1:1", session.ReasonClientClosed)
		r.mustHaveWritten(t, strings.TrimSpace(strings.Repeat("connection close ", listedAccesses)))
		if sums := r.Pending(&api.AuditQuery{Subject: "erin"}); len(sums) != 1 || sums[0].Repeats.Count != 99 {
			t.Errorf("a search finds %+v", sums)
		}
		r.connect(1, "wiki", "10.0.0.1:2", session.ReasonClientClosed)
		r.connect(1, "db", "10.6.6.6:1", session.ReasonClientClosed) // a thief elsewhere is no repeat
		r.connect(1, "db", "10.0.0.1:3", session.ReasonDrain)
		r.mustHaveWritten(t, "connection close connection close connection*100/99/990 close")
		r.connect(2, "db", "10.0.0.1:4", session.ReasonClientClosed)
		r.Flush()
		r.connect(3, "db", "10.0.0.1:4", session.ReasonClientClosed)
		r.end()
		r.mustHaveWritten(t, "connection*2/2/20 connection*3/3/30 end")
		time.Sleep(2 * checkInterval)
		synctest.Wait()
		if len(r.repeats.series)+len(r.repeats.bySession)+len(r.users.users) > 0 || r.repeats.timer != nil {
			t.Error("the recorder keeps state of an ended session")
		}
	})
}

func TestStrangersCauseFewAndShortRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		for i := range 1000 {
			r.Refused(proxy.Refused{Reason: session.ReasonPolicy, Err: errors.New(strings.Repeat("ä", 8000)),
				Source: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), 1)})
		}
		if n := max(len(r.records[0].Message), len(r.events[0].Detail), r.log.Len()/refusalsBurst); n > 2*maxMessage {
			t.Errorf("a stranger's text of %d bytes is kept", n)
		}
		r.Refused(proxy.Refused{Reason: session.ReasonPolicy, Session: &erin})
		time.Sleep(refusalInterval + checkInterval)
		r.mustHaveWritten(t, "refusal refusal refusal refusal refusal*997/0/0")
		time.Sleep(refusalInterval + checkInterval) // the flood is over
		r.Refused(proxy.Refused{Reason: session.ReasonPolicy})
		r.mustHaveWritten(t, "refusal")
	})
}

func TestEveryNameFindsEveryRecordOfAUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		r.SessionCreated(erin, "", netip.Addr{})
		r.connect(1, "db", "10.0.0.1:1", session.ReasonClientClosed)
		r.Refused(proxy.Refused{Reason: session.ReasonPolicy, Session: &erin})
		r.end()
		r.Refused(proxy.Refused{Reason: session.ReasonKilled, Err: &session.EndedError{ID: erin.ID}})
		for _, e := range r.events {
			if e.User().Label() != "erin" {
				t.Errorf("event %+v", e)
			}
		}
		r.UserRefused(erin.Identity, netip.Addr{}, "session-refused", "")
		// rig does not fail
		_ = r.Killed(api.KillRequest{All: true}, api.KillResult{Sessions: []session.ID{erin.ID}}, api.Caller{}, nil)
		r.Sessions = sessions{ended: erin.Identity, known: []session.Identity{erin.Identity}}
		_ = r.Killed(api.KillRequest{Subject: "erin"}, api.KillResult{}, api.Caller{}, nil)
		for q, want := range map[api.AuditQuery]bool{
			{Subject: "00u1a2b3"}: true, {Subject: "ERIN"}: true, {Subject: "erin@MAIL.test"}: true,
			{Subject: "E.Smith@corp.test"}: true, {Person: "erin@mail"}: true,
			{Subject: "00U1A2B3"}: false, {Subject: "eri"}: false, {Person: "frank"}: false,
		} {
			for _, record := range r.records {
				if q.Matches(&record) != want {
					t.Errorf("%+v matches the record of %s: %t", q, record.Action, !want)
				}
			}
		}
		r.mustHaveWritten(t, "sign-in connection close refusal end refusal refusal kill kill")
		_ = r.Killed(api.KillRequest{Subject: "Frank@mail.test"}, api.KillResult{}, api.Caller{}, nil)
		if q := (api.AuditQuery{Subject: "frank@mail.test"}); !q.Matches(&r.records[0]) {
			t.Error("a kill that matched nothing is not found by its name")
		}
	})
}

func TestKillWithAnIssuerIsNotRecordedForANamesake(t *testing.T) {
	user := erin.Identity
	for _, tc := range []struct {
		issuer, subject string
		want            bool
	}{{user.Issuer, user.Subject, true}, {"https://other.test", user.Subject, false}, {user.Issuer, "erin", false}} {
		r := newRig()
		r.Sessions = sessions{ended: erin.Identity, known: []session.Identity{user}}
		err := r.Killed(api.KillRequest{Issuer: tc.issuer, Subject: tc.subject}, api.KillResult{}, api.Caller{}, nil)
		if q := (api.AuditQuery{Subject: user.Email}); err != nil || q.Matches(&r.records[0]) != tc.want {
			t.Errorf("%+v: %+v, %v", tc, r.records[0], err)
		}
	}
}

func TestKillIsRecordedAsTheCommandReportsIt(t *testing.T) {
	here := api.KilledNode{Name: "a", State: api.KillAcknowledged, Verified: true, Destroyed: 1}
	for want, nodes := range map[string][]api.KilledNode{
		"1, verified": nil,
		"3, verified": {here, {Name: "b", State: api.KillAcknowledged, Verified: true, Destroyed: 2}},
		"1, NOT VERIFIED, 0 left; no response from b": {here, {Name: "b", State: api.KillSilent}},
		"1, NOT VERIFIED, 0 left; no response from c": {{Name: "c", State: api.KillSilent}},
		"1, NOT VERIFIED, 0 left; not proven on b":    {here, {Name: "b", State: api.KillSent}},
		"1, NOT VERIFIED, 2 left; not proven on b":    {here, {Name: "b", State: api.KillAcknowledged, Verified: true, Left: 2}},
		"1, NOT VERIFIED, 0 left": {here,
			{Name: "b", State: api.KillAcknowledged, Verified: true, StatementsMayRun: 1}},
	} {
		r, verified := newRig(), strings.HasSuffix(want, "verified")
		res := api.KillResult{Sessions: []session.ID{erin.ID}, Destroyed: 1, Verified: true, Nodes: nodes}
		if err := r.Killed(api.KillRequest{All: true}, res, api.Caller{}, nil); err != nil {
			t.Fatal(err)
		}
		k := r.records[0].Kill
		if got := fmt.Sprintf("%d, %s", k.Destroyed, k.Totals().Proof()); got != want || k.Verified != verified ||
			len(k.Silent) != strings.Count(want, "no response") {
			t.Errorf("the record says %q, want %q: %+v", got, want, k)
		}
		if !strings.Contains(r.events[0].Detail, want) || !strings.Contains(r.log.String(), fmt.Sprint("verified=", verified)) {
			t.Errorf("want %q in the event %q and in the log: %s", want, r.events[0].Detail, &r.log)
		}
	}
	r := newRig()
	_ = r.Killed(api.KillRequest{All: true}, api.KillResult{Verified: true}, api.Caller{}, errors.New("the disk is full"))
	if r.records[0].Kill.Totals().Verified {
		t.Error("a kill that failed is recorded as verified")
	}
}

func TestSignInHasTheGroupsThatFit(t *testing.T) {
	r, s := newRig(), erin
	for _, count := range []int{0, 2, 5000} {
		s.Identity.Groups = nil
		for i := range count {
			s.Identity.Groups = append(s.Identity.Groups, fmt.Sprint("<team>-", i))
		}
		r.SessionCreated(s, "sso", netip.Addr{})

		record := r.records[len(r.records)-1]
		var groups []string
		if record.Groups != nil {
			groups = *record.Groups
		}
		isWhole := len(groups) == count
		if len(groups)+record.GroupsLeftOut != count || isWhole != (count < 5000) || sizeOf(record) > 2500 {
			t.Errorf("of %d groups, %d are recorded in %d bytes: %+v", count, len(groups), sizeOf(record), record)
		}
	}
}

func TestAMissIsNotRecordedAsAFailedTermination(t *testing.T) {
	r := newRig()
	err := r.Killed(api.KillRequest{Subject: "nobody"}, api.KillResult{Verified: true, Unmatched: true}, api.Caller{}, nil)
	if err != nil {
		t.Fatal(err)
	}

	if got := r.events[0].Detail; !strings.Contains(got, "didn't match anyone") || strings.Contains(got, "NOT VERIFIED") {
		t.Errorf("the event says %q", got)
	}
}
