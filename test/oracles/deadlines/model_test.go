// SPDX-License-Identifier: Apache-2.0

//go:build linux

package deadlines

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// The model shares no code with the product. It has what the manual promises.

// never is later than all times of a run.
var never = time.Date(9000, 1, 1, 0, 0, 0, 0, time.UTC)

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }
func later(a, b time.Time) time.Time   { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }

// moment is a time that is known only within bounds, because steps and messages take time. As an end, it may come
// from first on, and must have come by last.
type moment struct {
	first, last time.Time
	cause       string // of last
}

func at(t time.Time) moment { return moment{first: t, last: t} }

func (m moment) add(d time.Duration) moment {
	return moment{first: m.first.Add(d), last: m.last.Add(d)}
}

// within returns a moment that can take up to d longer.
func (m moment) within(d time.Duration) moment { return moment{first: m.first, last: m.last.Add(d)} }

// notBefore returns the later of two moments.
func (m moment) notBefore(o moment) moment {
	return moment{first: later(m.first, o.first), last: later(m.last, o.last)}
}

// or returns the earlier of two ends.
func (m moment) or(cause string, o moment) moment {
	m.first = earlier(m.first, o.first)
	if o.last.Before(m.last) {
		m.last = o.last
		m.cause = cmp.Or(o.cause, cause)
	}
	return m
}

// passed returns those bounds of an end that a change during a moment is too late to move.
func (m moment) passed(change moment) moment {
	if m.first.After(change.last) {
		m.first = never
	}
	if m.last.After(change.first) {
		m.last = never
	}
	return m
}

// scale has the times of a kind of site.
type scale struct {
	unit  time.Duration // of the amounts in steps
	slack time.Duration // how long a change may take to have its effect
	// The settings revalidate of the engine, and of the provider if there is one.
	every, grace time.Duration
	timeout      time.Duration // of the engine
	provider     bool
}

var (
	simulated = scale{unit: 5 * time.Second, slack: 100 * time.Millisecond,
		every: 10 * time.Second, grace: 100 * time.Second, timeout: 500 * time.Millisecond, provider: true}
	inRealTime = scale{unit: time.Second, slack: 3 * time.Second,
		every: 2 * time.Second, grace: 12 * time.Second, timeout: 5 * time.Second}
)

const (
	hosts = 3
	// idleGrace is how long members wait for news of activity.
	idleGrace = time.Second
)

// The services. Each has a rule and a limit, and onCall also has the engine. Steps leave plain and granted
// as they are.
const (
	plain = iota
	timed
	onCall
	granted
	services
)

var serviceNames = [services]string{"plain", "timed", "on-call", "granted"}

// settings is the configuration of all hosts.
type settings struct {
	absolute, idle time.Duration
	rules          [services]rule
	limits         [services]time.Duration // 0: none
}

func firstSettings(s scale) settings {
	first := settings{absolute: 120 * s.unit, idle: 20 * s.unit}
	if harness.TestsThisTree() { // earlier releases have no grants
		first.rules[granted].kind = byGrant
	}
	return first
}

type ruleKind int

const (
	always ruleKind = iota
	untilATime
	exceptAWhile
	youngSessions
	ruleKinds // that steps choose
	byGrant
)

type rule struct {
	kind   ruleKind
	from   time.Time
	length time.Duration
	since  moment // when it was loaded
}

// String returns the rule in CEL.
func (r rule) String() string {
	stamp := func(t time.Time) string { return fmt.Sprintf("timestamp(%q)", t.UTC().Format(time.RFC3339Nano)) }
	switch r.kind {
	case byGrant:
		return withGrant
	case untilATime:
		return "now < " + stamp(r.from)
	case exceptAWhile:
		return "now < " + stamp(r.from) + " || now >= " + stamp(r.from.Add(r.length))
	case youngSessions:
		return fmt.Sprintf("now - session.created < duration(%q)", r.length)
	}
	return "true"
}

type answerKind int

const (
	yes answerKind = iota
	no
	yesUntil
	outage
	answerKinds
)

// engine is what the policy engine says about everybody.
type engine struct {
	kind  answerKind
	until time.Time // during an outage, that of the last answer
	since moment
}

// user is one session, with its extensions.
type user struct {
	name           string
	host           int // of the last sign-in
	signedIn       moment
	absolute, idle time.Duration
	// worked is the last activity at each host. Its first bound is what the other hosts know for certain.
	worked [hosts]moment
	// heard is the last activity elsewhere that the host in trouble knows for certain.
	heard time.Time
	over  moment // as far as no step can change it

	grants []*grant
}

type connection struct {
	stream
	user          *user
	host, service int
	opened        moment
	limit         time.Duration
	over          moment // as far as no step can change it
}

// trouble is what happens to one host.
type trouble struct {
	host    int
	since   moment
	serving bool // it runs, and has been ready
	running bool
}

type model struct {
	scale
	settings
	engine  engine
	trouble *trouble // nil if all hosts are well

	lastReturn time.Time // of a host
}

func (m *model) inTrouble(host int) bool { return m.trouble != nil && m.trouble.host == host }

// noteWork records activity at a host.
func (m *model) noteWork(u *user, host int, when moment) {
	if m.inTrouble(host) {
		when.first = time.Time{}
	}
	u.worked[host] = u.worked[host].notBefore(when)
}

// loseNews is for a host that is cut off or loses power. Members tell each other of activity only when a tenth
// of the idle timeout has passed since the last report.
func (m *model) loseNews(u *user, host int, orderly bool) {
	unreported := u.idle/10 + m.slack
	u.heard = later(u.signedIn.first, u.worked[host].first)
	for _, worked := range u.worked {
		u.heard = later(u.heard, worked.first.Add(-unreported))
	}

	if !orderly {
		u.worked[host].first = u.worked[host].first.Add(-unreported)
	}
}

// endOfSession returns when the hosts that are well end a session.
func (m *model) endOfSession(u *user) moment {
	active := u.signedIn
	for _, worked := range u.worked {
		active = active.notBefore(worked)
	}

	end := u.over.or("absolute timeout", u.signedIn.add(u.absolute))
	end = end.or("idle timeout", active.add(u.idle).within(idleGrace+m.slack))
	if m.inTrouble(u.host) { // only that host asks the provider
		end.first = earlier(end.first, m.endWithoutProvider().first)
	}
	return end
}

// endWithoutProvider returns when a host gives up on a session that began on the other side of the trouble.
func (m *model) endWithoutProvider() moment {
	if !m.provider {
		return at(never)
	}
	return m.trouble.since.add(m.grace - m.slack).within(m.every + (m.every+m.grace)/10 + 2*m.slack)
}

// endOf returns when a connection ends if no further step follows.
func (m *model) endOf(c *connection) moment {
	u := c.user
	end := c.over.or("", m.endOfSession(u)).or("rule", m.endByRule(c))
	if c.limit != 0 {
		end = end.or("limit of the service", c.opened.add(c.limit))
	}
	if c.service == onCall {
		end = end.or("engine", m.endByEngine(c))
	}

	if m.inTrouble(c.host) {
		end.first = earlier(end.first, later(u.heard, c.lastWork().first).Add(u.idle))
	}
	if m.inTrouble(c.host) != m.inTrouble(u.host) {
		end = end.or("no revalidation", m.endWithoutProvider())
	}
	return end
}

func (m *model) endByRule(c *connection) moment {
	r := m.rules[c.service]
	applies := r.since.notBefore(c.opened)

	switch r.kind {
	case byGrant:
		return at(never).or("grant", m.endByGrants(c))
	case untilATime:
		return at(r.from).notBefore(applies)
	case youngSessions:
		return c.user.signedIn.add(r.length).notBefore(applies)
	case exceptAWhile:
		end := at(r.from).notBefore(applies)
		resumes := r.from.Add(r.length)
		if !applies.first.Before(resumes) {
			end.first = never
		}
		if !applies.last.Before(resumes) {
			end.last = never
		}
		return end
	}
	return at(never)
}

func (m *model) endByEngine(c *connection) moment {
	e := m.engine
	isNew := !c.opened.first.Before(e.since.last)
	learnt := e.since.within(m.every + m.slack)
	if isNew {
		learnt = c.opened
	}

	switch {
	case e.kind == no, e.kind == outage && isNew:
		return learnt
	case e.kind == outage:
		return at(e.until).or("engine's outage", learnt.add(m.grace))
	}
	return at(e.until).notBefore(learnt)
}
