// SPDX-License-Identifier: Apache-2.0

//go:build linux

package deadlines

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

type action string

const (
	connect     action = "connect"
	work        action = "work"
	pause       action = "pause"
	wait        action = "wait"
	extend      action = "extend"
	reloadRule  action = "reload a rule"
	reloadLimit action = "reload a limit"
	answer      action = "change the engine's answer"
	cutOff      action = "cut off"
	stop        action = "stop"
	bringBack   action = "bring back"
	reboot      action = "reboot"
	upgrade     action = "upgrade"
	give        action = "give a grant"
	revoke      action = "revoke"
)

// step is an action with all choices that any action can need.
type step struct {
	action              action
	user, host, service int
	how                 int
	amount              time.Duration // in units of the scale
}

// Each action reports whether it was possible.
var actions = map[action]func(*episode, step) bool{
	connect: (*episode).connect, work: (*episode).work, pause: (*episode).pause, wait: (*episode).wait,
	extend: (*episode).extend, reloadRule: (*episode).reloadRule, reloadLimit: (*episode).reloadLimit,
	answer: (*episode).answer, cutOff: (*episode).cutOff, stop: (*episode).stop, bringBack: (*episode).bringBack,
	reboot: (*episode).reboot, upgrade: (*episode).upgrade, give: (*episode).give, revoke: (*episode).revoke,
}

func randomSteps(seed uint64, n int) (steps []step) {
	choices := slices.Concat(slices.Repeat([]action{connect, connect, work, wait}, 5),
		slices.Repeat([]action{extend, reloadRule, answer, bringBack}, 2),
		[]action{pause, reloadLimit, cutOff, stop, reboot, upgrade})

	r := rand.New(rand.NewPCG(seed, 0))
	for range n {
		steps = append(steps, step{action: choices[r.IntN(len(choices))], user: r.IntN(3), host: r.IntN(hosts),
			service: r.IntN(granted), how: r.IntN(24), amount: time.Duration(1 + r.IntN(1+r.IntN(30)))})
	}
	return withGrantSteps(seed, steps)
}

func (e *episode) wait(s step) bool {
	e.pass(s.amount * e.unit)
	return true
}

// surelyLive reports whether a session will outlast a step.
func (e *episode) surelyLive(u *user) bool {
	return u != nil && time.Until(e.endOfSession(u).first) > 2*e.slack
}

func (e *episode) signIn(u *user, host int) {
	var err error
	during := e.change(e.slack, func() { err = e.site.signIn(u.name, host) })
	if err != nil {
		e.t.Fatalf("too early: %s cannot sign in: %v", u.name, err)
	}

	u.signedIn = during
	u.host = host
	u.absolute = e.absolute
	u.idle = e.idle
	e.pass(precision)
}

// connect first signs a new user in if the last one's session is over, or may be.
func (e *episode) connect(s step) bool {
	if s.service == onCall { // the model has no answers from the cache that are out of date
		e.pass(time.Until(e.engine.since.last.Add(e.every + precision)))
	}

	u := e.users[s.user]
	if e.inTrouble(s.host) {
		knowsUser := e.surelyLive(u) && u.signedIn.last.Add(e.slack).Before(e.trouble.since.first)
		if !e.trouble.serving || !knowsUser {
			return false
		}
	}

	if !e.surelyLive(u) {
		if slices.ContainsFunc(e.open, func(c *connection) bool { return c.user == u }) {
			return false // its end is still to be judged
		}

		e.signIns++
		u = &user{name: fmt.Sprint("user", e.signIns), over: at(never)}
		e.tell("%s signs in at host %d", u.name, s.host)
		e.signIn(u, s.host)
		e.users[s.user] = u
	}

	e.tell("%s connects to %s at host %d", u.name, serviceNames[s.service], s.host)
	c := &connection{user: u, host: s.host, service: s.service, limit: e.limits[s.service], over: at(never)}
	c.opened = e.change(e.slack, func() { c.stream = e.site.connect(u.name, s.host, s.service) })
	e.open = append(e.open, c)
	return true
}

func (e *episode) connectionsOf(u *user) []*connection {
	return slices.DeleteFunc(slices.Clone(e.open), func(c *connection) bool { return c.user != u })
}

func (e *episode) work(s step) bool {
	own := e.connectionsOf(e.users[s.user])
	if len(own) == 0 {
		return false
	}

	c := own[s.how%len(own)]
	e.tell("%s works on the connection from %s", c.user.name, e.clock(c.opened.first))
	e.keepEnds(at(time.Now()).within(e.slack))
	c.work(true)
	return true
}

func (e *episode) pause(s step) bool {
	own := e.connectionsOf(e.users[s.user])
	for _, c := range own {
		e.tell("%s pauses on the connection from %s", c.user.name, e.clock(c.opened.first))
		c.work(false)
	}
	return len(own) > 0
}

func (e *episode) extend(s step) bool {
	u := e.users[s.user]
	unreachable := slices.ContainsFunc(e.connectionsOf(u), func(c *connection) bool { return e.inTrouble(c.host) })
	if !e.surelyLive(u) || e.inTrouble(s.host) || unreachable {
		return false
	}

	e.tell("%s extends at host %d", u.name, s.host)
	e.signIn(u, s.host)
	return true
}

func (e *episode) reloadRule(s step) bool {
	service := max(s.service, timed)
	r := rule{kind: ruleKind(s.how) % ruleKinds, from: time.Now().Add(s.amount * e.unit), length: s.amount * e.unit}
	e.tell("the rule of %s becomes %s", serviceNames[service], r)

	next := e.settings
	next.rules[service] = r
	next.rules[service].since = e.change(e.slack, func() { e.site.reload(next) }).within(e.slack)
	e.settings = next
	return true
}

func (e *episode) reloadLimit(s step) bool {
	next := e.settings
	switch s.how % 3 {
	case 0:
		next.absolute = (30 + 4*s.amount) * e.unit
	case 1:
		next.idle = (20 + s.amount) * e.unit
	case 2:
		next.limits[max(s.service, timed)] = (s.amount - 1) * 3 * e.unit
	}

	e.tell("the limits become: absolute %s, idle %s, services %v", next.absolute, next.idle, next.limits)
	e.change(0, func() { e.site.reload(next) })
	e.settings = next
	return true
}

func (e *episode) answer(s step) bool {
	next := engine{kind: answerKind(s.how) % answerKinds, until: never}
	allHaveLearnt := time.Since(e.engine.since.last) > e.every+e.timeout+e.slack
	if !allHaveLearnt || next.kind == outage && e.engine.kind == outage {
		return false
	}

	switch next.kind {
	case yesUntil:
		next.until = time.Now().Add(s.amount * e.unit)
	case outage:
		next.until = e.engine.until
	}
	e.tell("the engine: %s, until %s", []string{"yes", "no", "yes", "outage"}[next.kind], e.clock(next.until))

	// The engine is asked once more shortly before an end.
	delay := e.timeout + 2*time.Second
	next.since = e.change(0, func() { e.site.setEngine(next) })
	for _, c := range e.open {
		if c.service == onCall {
			c.over = c.over.or("engine", e.endByEngine(c).passed(next.since.within(delay+e.slack)))
		}
	}
	e.engine = next
	return true
}

// upgrade changes nothing in the model, but for the grace time of an engine's outage, which would begin anew.
func (e *episode) upgrade(s step) bool {
	agents, real := e.site.(*realSite)
	if !real || e.inTrouble(s.host) || e.engine.kind == outage {
		return false
	}

	e.tell("host %d is upgraded", s.host)
	agents.Nodes[s.host].MustCurfew(e.t, "upgrade")
	return true
}

// beginTrouble reports whether all hosts were well.
func (e *episode) beginTrouble(t trouble, orderly bool, what string, do func()) bool {
	if e.trouble != nil {
		return false
	}
	for _, u := range e.users {
		if u != nil { // its sign-in must have reached all hosts
			e.pass(time.Until(u.signedIn.last.Add(e.slack)))
		}
	}

	e.tell("host %d %s", t.host, what)
	e.hangUp(func(c *connection) bool { return c.host == t.host && !t.running })
	t.since = e.change(0, do)
	e.trouble = &t
	for _, u := range e.users {
		if u != nil {
			e.loseNews(u, t.host, orderly)
		}
	}
	return true
}

func (e *episode) cutOff(s step) bool {
	return e.beginTrouble(trouble{host: s.host, running: true, serving: true}, false, "is cut off",
		func() { e.site.setNetwork(s.host, false) })
}

func (e *episode) stop(s step) bool {
	orderly := s.how%3 != 0
	return e.beginTrouble(trouble{host: s.host}, orderly, fmt.Sprint("stops; in order: ", orderly),
		func() { e.site.stop(s.host, orderly) })
}

// reboot boots a host, and first stops it if need be. Sometimes its network is late.
func (e *episode) reboot(s step) bool {
	if !e.stop(s) && e.trouble.running {
		return false
	}

	lateNetwork := s.how%2 == 1
	e.tell("host %d boots; without network: %t", e.trouble.host, lateNetwork)
	e.site.setNetwork(e.trouble.host, !lateNetwork)
	e.site.start(e.trouble.host, true)
	e.trouble.running = true
	return lateNetwork || e.bringBack(s)
}

func (e *episode) bringBack(step) bool {
	if e.trouble == nil {
		return false
	}

	e.tell("host %d returns", e.trouble.host)
	e.change(e.slack, func() {
		if !e.trouble.running {
			e.site.start(e.trouble.host, false)
		}
		e.site.setNetwork(e.trouble.host, true)
		e.site.awaitCluster()
	})
	e.trouble = nil
	e.lastReturn = time.Now()
	return true
}
