// SPDX-License-Identifier: Apache-2.0

//go:build linux

package search

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit"
	"github.com/curfew-proxy/curfew/agent/audit/metrics"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
	"github.com/curfew-proxy/curfew/test/kit/faketable"
)

var seeds = flag.Int("seeds", 21, "the histories that TestAccessesAgreeWithTheRealConnections plays")

var laptop = netip.MustParseAddrPort("192.0.2.7:40000")

// use is a connection as it really was. The list of all is the model.
type use struct {
	subject, service string
	opened, closed   time.Time
	crashed          bool
	conn             *session.Connection
}

// office lets a real Recorder write the trail of a node. It implements audit.Trail.
type office struct {
	node     *testNode
	counters *metrics.Metrics
	state    string
	recorder *audit.Recorder
	sessions map[string]session.Session
	uses     []*use
	isShort  bool // of room

	mu sync.Mutex // guards the node's file against the recorder's timer
}

func (o *office) Add(r api.AuditRecord) {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.node.write(r)
	if o.node.lines%29 == 0 {
		o.node.nextFile()
	}
}

func (o *office) HasRoom(_, _ string) bool { return !o.isShort }

func (o *office) AddNow(_ context.Context, records ...api.AuditRecord) error {
	for _, r := range records {
		o.Add(r)
	}
	return nil
}

// start begins a proxy process. Unless it takes over from another, it records that the last one has crashed.
func (o *office) start(tookOver bool) {
	if o.recorder != nil {
		o.recorder.Flush()
	}
	o.recorder = audit.New(audit.Config{Trail: o, Log: slog.New(slog.DiscardHandler), Metrics: o.counters,
		Publish: func(api.Event) {}, Sessions: faketable.Empty(), Used: func(*session.Identity, *session.Connection) {}})
	o.node.pending = o.recorder.Pending

	if !tookOver {
		done, cancel := context.WithCancel(context.Background())
		cancel()
		must(o.node.tb, o.recorder.KeepSums(done, o.state, false))
	}
}

func (o *office) open(subject string) (list []*use) {
	for _, u := range o.uses {
		if u.closed.IsZero() && (subject == "" || u.subject == subject) {
			list = append(list, u)
		}
	}
	return list
}

func (o *office) signIn(subject string) session.Session {
	o.sessions[subject] = session.Session{ID: session.NewID(), Identity: session.Identity{Subject: subject}}
	return o.sessions[subject]
}

func (u *use) attach(id session.ID) {
	u.conn = session.NewConnection(id)
	u.conn.Service = u.service
	u.conn.Source = laptop
}

func (o *office) connect(subject, service string) {
	u := &use{subject: subject, service: service, opened: time.Now()}
	u.attach(o.sessions[subject].ID)
	o.uses = append(o.uses, u)
	o.recorder.Relayed(proxy.Relayed{Connection: u.conn, Session: o.sessions[subject]})
}

func (o *office) close(u *use, why session.Reason) {
	u.closed = time.Now()
	o.recorder.ConnectionClosed(u.conn, why, nil, nil)
}

func (o *office) end(s session.Session, end session.End) {
	s.Ended = &end
	o.recorder.SessionEnded(terminator.Outcome{Ending: session.Ending{Session: s}})
}

func (o *office) act(random *rand.Rand, crashes bool) {
	subject := fmt.Sprint("user", random.IntN(3))
	old, open := o.sessions[subject], o.open(subject)
	switch dice := random.IntN(100); {
	case dice < 35:
		o.connect(subject, []string{"db", "wiki"}[random.IntN(2)])
	case dice < 85 && len(open) > 0:
		reasons := []session.Reason{session.ReasonClientClosed, session.ReasonUpstreamClosed, "service-idle"}
		o.close(open[random.IntN(len(open))], reasons[random.IntN(3)])
	case dice < 85:
	case dice < 90: // the closes can come before the end, or after it
		before := random.IntN(len(open) + 1)
		for _, u := range open[:before] {
			o.close(u, session.ReasonKilled)
		}
		o.end(old, session.End{Reason: session.ReasonKilled})
		for _, u := range open[before:] {
			o.close(u, session.ReasonKilled)
		}
		o.signIn(subject)
	case dice < 96: // a new sign-in takes the connections over, and can use them before the end is recorded
		next := o.signIn(subject)
		for _, u := range open {
			u.attach(next.ID)
		}
		if len(open) > 0 && random.IntN(3) == 0 {
			o.close(open[0], session.ReasonClientClosed)
		}
		o.end(old, session.End{Reason: session.ReasonSuperseded, By: next.ID.String()})
	case dice < 99 || !crashes:
		o.start(true)
	default:
		for _, u := range o.open("") {
			u.closed = time.Now()
			u.crashed = true
		}
		o.start(false)
	}
}

func TestAccessesAgreeWithTheRealConnections(t *testing.T) {
	counters := metrics.New("test")
	for seed := range uint64(*seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			setBlockSize(t, []int{1, 2, 3, 7, blockSize}[seed%5])
			synctest.Test(t, func(t *testing.T) {
				random := rand.New(rand.NewPCG(seed, 0))
				c := newCluster(t, 2, 8000)
				o := &office{node: c.nodes[1], counters: counters, state: t.TempDir(), sessions: map[string]session.Session{}}
				o.start(false)
				for i := range 3 {
					o.signIn(fmt.Sprint("user", i))
				}

				began := time.Now()
				for range 300 {
					longest := []time.Duration{time.Minute, 10 * time.Minute, time.Hour, 8 * time.Hour}[random.IntN(4)]
					time.Sleep(time.Duration(1 + random.Int64N(int64(longest))))
					synctest.Wait()
					o.act(random, seed%2 == 0)
					if seed%3 > 0 && random.IntN(30) == 0 {
						o.isShort = !o.isShort
					}
					if seed%3 == 2 && random.IntN(150) == 0 {
						o.flood(random)
					}
				}
				for _, u := range o.open("") {
					o.node.live = append(o.node.live, api.ConnectionInfo{Session: u.conn.Session(), Subject: u.subject,
						Service: u.service, Source: laptop, Opened: u.opened})
				}

				all := c.nodes[0].allAccesses(period(time.Time{}, time.Time{}, 1+random.IntN(50)))
				judge(t, all, o.uses)
				for range 20 {
					near := o.uses[random.IntN(len(o.uses))].opened
					o.judgeMoment(t, near.Add(time.Duration(random.Int64N(int64(time.Hour)))>>random.IntN(16)), seed%6 == 3)
				}
				for range 10 {
					since := began.Add(time.Duration(random.Int64N(int64(time.Since(began)))))
					q := period(since, since.Add(6*time.Hour), 5)
					q.Subject = []string{"", "user1"}[random.IntN(2)]
					q.Service = []string{"", "db"}[random.IntN(2)]
					want := slices.DeleteFunc(slices.Clone(all), func(a api.AuditedAccess) bool {
						isOther := (q.Subject != "" && a.Subject != q.Subject) || (q.Service != "" && a.Service != q.Service)
						return isOther || !a.From.Before(q.Until) || latestEnd(a).Before(q.Since)
					})
					if got := c.nodes[0].allAccesses(q); !slices.Equal(got, want) {
						t.Fatalf("since %v:\n%+v\nwant:\n%+v", since, got, want)
					}
				}
			})
		})
	}
}

// flood opens and closes more connections than a person does.
func (o *office) flood(random *rand.Rand) {
	reasons := []session.Reason{session.ReasonClientClosed, "service-idle"}
	for range 400 {
		time.Sleep(time.Millisecond)
		if open := o.open("user0"); len(open) > 0 && random.IntN(5) > 0 {
			o.close(open[0], reasons[random.IntN(2)])
		} else {
			o.connect("user0", "db")
		}
	}
}

// judgeMoment checks that a search names exactly the users of a moment, or warns. After ordinary use, it must not warn.
func (o *office) judgeMoment(t *testing.T, at time.Time, isOrdinary bool) {
	if at.After(time.Now()) {
		return
	}
	page, err := o.node.cluster.nodes[0].Accesses(t.Context(), period(at, at.Add(1), 100))
	must(t, err)
	if len(page.Notices) > 0 && !isOrdinary {
		return
	}

	got := map[string]bool{}
	for _, a := range page.Accesses {
		got[a.Subject+" "+a.Service] = true
	}
	want := map[string]bool{}
	for _, u := range o.uses {
		if !u.opened.After(at) && (u.closed.IsZero() || !u.closed.Before(at)) {
			want[u.subject+" "+u.service] = true
		}
	}
	if !maps.Equal(got, want) || len(page.Notices) > 0 {
		t.Errorf("at %v: %v, want %v; %s", at, got, want, describe(page.Notices))
	}
}

func latestEnd(a api.AuditedAccess) time.Time {
	for _, t := range []time.Time{a.To, a.EndedBy} {
		if !t.IsZero() {
			return t
		}
	}
	return time.Now()
}

// judge checks that each connection is in one access, and that each access says the truth about its connections.
func judge(t *testing.T, accesses []api.AuditedAccess, uses []*use) {
	covered := 0
	for _, a := range accesses {
		own := slices.DeleteFunc(slices.Clone(uses), func(u *use) bool {
			return u.subject != a.Subject || u.service != a.Service || u.opened.Before(a.From) || u.opened.After(latestEnd(a))
		})
		covered += len(own)
		if len(own) != a.Connections || !own[0].opened.Equal(a.From) || a.FromUnknown {
			t.Fatalf("%d connections belong to %+v", len(own), a)
		}

		var last time.Time
		var isOpen, crashed, paused bool
		for i, u := range own {
			paused = paused || (i > 0 && !isOpen && u.opened.After(last))
			isOpen = isOpen || u.closed.IsZero()
			crashed = crashed || u.crashed
			if u.closed.After(last) {
				last = u.closed
			}
		}

		endIsRight := isOpen == (a.Ended == api.AccessOpen) && crashed == (a.Ended == api.AccessEndUnknown)
		if !endIsRight || (!isOpen && !last.Equal(latestEnd(a))) || (paused && !a.Summed) {
			t.Fatalf("open %t, crashed %t, paused %t, last close %v: %+v", isOpen, crashed, paused, last, a)
		}
	}

	if covered != len(uses) {
		t.Errorf("the accesses have %d of %d connections", covered, len(uses))
	}
}

// Earlier releases wrote a record for each connection, with only the subject, and none after a crash.
func TestAccessesInATrailOfAnEarlierRelease(t *testing.T) {
	c := newCluster(t, 2, 1<<20)
	write := func(day int, action, subject, reason string) {
		c.nodes[1].write(api.AuditRecord{Time: monday.AddDate(0, 0, day), Action: action, Subject: subject,
			Session: session.ID{subject[0]}, Service: "db", Source: laptop, Reason: reason})
		c.nodes[1].nextFile()
	}
	write(0, api.AuditConnection, "alice", "")
	write(1, api.AuditConnection, "bob", "")
	write(2, api.AuditConnection, "carol", "")
	write(3, api.AuditConnection, "dave", "")
	write(4, api.AuditEnd, "dave", "idle-timeout")
	write(20, api.AuditClose, "erin", "client-closed")
	write(40, api.AuditClose, "alice", "drain")
	write(41, api.AuditEnd, "bob", "absolute-timeout")
	write(50, api.AuditSignIn, "frank", "")

	var got []string
	for _, a := range c.nodes[0].allAccesses(period(monday.AddDate(0, 0, 20), monday.AddDate(0, 0, 21), 10)) {
		got = append(got, fmt.Sprint(a.Subject, " ", a.Ended, " ", a.Limit, " ", a.FromUnknown))
	}
	want := []string{"alice drain  false", "bob unknown absolute-timeout false", "carol unknown  false",
		"erin client-closed  true"}
	if !slices.Equal(got, want) {
		t.Errorf("accesses: %q, want %q", got, want)
	}
}

func TestLiveConnectionWithoutARecordIsAnAccess(t *testing.T) {
	n := newCluster(t, 1, 1<<20).nodes[0]
	n.live = []api.ConnectionInfo{{Subject: "00u1", User: "alice", Service: "db", Source: laptop, Opened: monday}}

	q := period(monday.AddDate(0, 0, 1), time.Time{}, 10)
	q.Subject = "alice"
	if got := n.allAccesses(q); len(got) != 1 || got[0].Ended != api.AccessOpen || !got[0].From.Equal(monday) {
		t.Errorf("accesses: %+v", got)
	}
}

func TestAccessesAfterFilesHaveExpired(t *testing.T) {
	setBlockSize(t, 1)
	n := newCluster(t, 1, 1<<20).nodes[0]
	write := func(action, subject string) {
		n.write(api.AuditRecord{Time: monday.AddDate(0, 0, n.lines), Action: action, Subject: subject,
			Session: session.ID{subject[0]}, Service: "db"})
		n.nextFile()
	}
	write(api.AuditConnection, "alice")
	write(api.AuditConnection, "bob")
	write(api.AuditConnection, "carol")
	write(api.AuditClose, "bob")
	write(api.AuditSignIn, "dave")
	n.allAccesses(period(monday, time.Time{}, 10))
	kept := n.indexer.latest.files[2]

	n.deleteFile(1)
	n.deleteFile(2)
	write(api.AuditClose, "carol")
	write(api.AuditSignIn, "dave")

	var got []string
	for _, a := range n.allAccesses(period(monday, time.Time{}, 1)) {
		got = append(got, fmt.Sprint(a.Subject, " ", a.From.Day(), a.To.Day(), a.FromUnknown))
	}
	if want := []string{"carol 4 7 false", "bob 5 5 true"}; !slices.Equal(got, want) {
		t.Errorf("accesses: %q, want %q", got, want)
	}
	if n.indexer.latest.files[0] != kept {
		t.Error("the whole trail was read again")
	}
}

func TestAccessesWarnWhereTheyAreNotExact(t *testing.T) {
	hour := func(n int) time.Time { return monday.Add(time.Duration(n) * time.Hour) }
	at := func(n int, action string) api.AuditRecord {
		return api.AuditRecord{Time: hour(n), Action: action, Subject: "alice", Session: session.ID{1}, Service: "db"}
	}
	sum := func(since int, n api.AuditedRepeats) []api.AuditRecord {
		r := at(12, api.AuditConnection)
		r.Repeats = n
		r.Repeats.Since = hour(since)
		return []api.AuditRecord{r}
	}

	for name, tc := range map[string]struct {
		records []api.AuditRecord
		want    string // about the time from 10:00 to 11:00
	}{
		"within a sum":  {sum(9, api.AuditedRepeats{Count: 2, Closed: 2}), "disconnected for this whole period"},
		"a sum begins":  {sum(10, api.AuditedRepeats{Count: 2, Closed: 2}), ""},
		"unbroken sum":  {sum(9, api.AuditedRepeats{Count: 2, Closed: 2, Unbroken: true}), ""},
		"no room":       {sum(10, api.AuditedRepeats{Count: 2, Closed: 2, NoRoom: true}), "raise audit.max_size_mb"},
		"no room later": {sum(11, api.AuditedRepeats{Count: 2, Closed: 2, NoRoom: true}), ""},
		"lost opening":  {[]api.AuditRecord{at(3, api.AuditGap), at(12, api.AuditClose)}, "an earlier gap"},
		"lost close":    {[]api.AuditRecord{at(1, api.AuditConnection), at(3, api.AuditGap)}, "an earlier gap"},
		"nothing lost":  {[]api.AuditRecord{at(1, api.AuditConnection), at(3, api.AuditGap), at(12, api.AuditClose)}, ""},
	} {
		n := newCluster(t, 1, 1<<20).nodes[0]
		n.write(at(0, api.AuditSignIn))
		n.write(tc.records...)

		for range 2 { // before and after the access is settled
			page, err := n.Accesses(t.Context(), period(hour(10), hour(11), 10))
			must(t, err)
			if got := describe(page.Notices); !strings.Contains(got, tc.want) || (tc.want == "" && got != "") {
				t.Errorf("%s: %q, want %q", name, got, tc.want)
			}
			n.write(at(100, api.AuditSignIn))
		}
	}
}

func TestEachGrantHasAccessesOfItsOwn(t *testing.T) {
	n := newCluster(t, 1, 1<<20).nodes[0]
	for _, action := range []string{api.AuditConnection, api.AuditClose} {
		for _, grants := range []*[]string{nil, {"prod (a)"}, {"prod (a)"}, {"prod (a)", "logs (b)"}} {
			n.write(api.AuditRecord{Time: monday, Action: action, Subject: "alice", Service: "db", Grants: grants})
		}
	}

	var got []string
	for _, a := range n.allAccesses(period(monday, time.Time{}, 10)) {
		got = append(got, fmt.Sprint(a.Connections, a.Grants))
	}
	if want := []string{"1 <nil>", "2 &[prod (a)]", "1 &[prod (a) logs (b)]"}; !slices.Equal(got, want) {
		t.Errorf("accesses: %q, want %q", got, want)
	}
}

func TestAccessNamesAGrantThatIsNewerThanItsConnection(t *testing.T) {
	n := newCluster(t, 1, 1<<20).nodes[0]
	for i, r := range []api.AuditRecord{
		{Action: api.AuditConnection, Service: "wiki"},
		{Action: api.AuditClose, Service: "wiki"},
		{Action: api.AuditConnection, Service: "wiki"},
		{Action: api.AuditConnection, Service: "db"},
		{Action: api.AuditRequest, Service: "wiki", Grants: &[]string{"prod (a)"}},
		{Action: api.AuditClose, Service: "wiki"},
		{Action: api.AuditClose, Service: "db"},
	} {
		r.Time = monday.Add(time.Duration(i) * time.Minute)
		r.Subject = "alice"
		n.write(r)
	}

	// After a day, a search makes the accesses again from their lines.
	n.write(api.AuditRecord{Time: monday.Add(24 * time.Hour), Action: api.AuditSignIn})
	n.nextFile()
	n.write(api.AuditRecord{Time: monday.Add(25 * time.Hour), Action: api.AuditSignIn})

	var got []string
	for _, a := range n.allAccesses(period(monday, time.Time{}, 10)) {
		got = append(got, fmt.Sprint(a.Service, " ", a.Grants))
	}
	if want := []string{"wiki <nil>", "wiki &[prod (a)]", "db <nil>"}; !slices.Equal(got, want) {
		t.Errorf("accesses: %q, want %q", got, want)
	}
}
