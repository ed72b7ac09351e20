// SPDX-License-Identifier: Apache-2.0

//go:build linux

package deadlines

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// site is a cluster, real or simulated. Its methods return when the hosts have done the step.
type site interface {
	signIn(user string, host int) error // also extends
	connect(user string, host, service int) stream
	reload(settings)
	setEngine(engine)
	give(user string, host int, length time.Duration) (id string)
	revoke(id string, host int)

	setNetwork(host int, connected bool)
	stop(host int, orderly bool)
	start(host int, rebooted bool)
	awaitCluster()
}

// stream is a connection, as its client sees it.
type stream interface {
	work(busy bool)
	lastWork() moment
	// state returns the last time at which the connection carried data, and when it ended. Either can be zero.
	state() (passed, ended time.Time)
	close()
}

// tally counts what episodes have covered.
type tally struct{ steps, ends map[string]int }

func (t *tally) add(other tally) {
	if t.steps == nil {
		*t = tally{map[string]int{}, map[string]int{}}
	}
	for name, n := range other.steps {
		t.steps[name] += n
	}
	for name, n := range other.ends {
		t.ends[name] += n
	}
}

// episode plays steps at a site and in the model.
type episode struct {
	model
	tally
	t       *testing.T
	site    site
	began   time.Time
	users   [3]*user
	signIns int
	open    []*connection
	story   []string
}

// precision is the error of a deadline on another host.
const precision = 50 * time.Millisecond

func play(t *testing.T, where site, s scale, steps []step) tally {
	e := &episode{t: t, site: where, began: time.Now()}
	e.model = model{scale: s, settings: firstSettings(s), engine: engine{until: never}}
	e.add(tally{})
	defer func() {
		if t.Failed() {
			t.Log("the steps:\n" + strings.Join(e.story, "\n"))
		}
	}()

	for _, s := range steps {
		if actions[s.action](e, s) {
			e.steps[string(s.action)]++
		}
		e.pass(precision)
	}

	e.hangUp(func(*connection) bool { return true })
	return e.tally
}

func (e *episode) tell(format string, args ...any) {
	e.story = append(e.story, e.clock(time.Now())+" "+fmt.Sprintf(format, args...))
}

func (e *episode) clock(t time.Time) string { return t.Sub(e.began).Round(time.Millisecond).String() }

// pass lets time pass, and judges the connections meanwhile.
func (e *episode) pass(d time.Duration) {
	for until := time.Now().Add(d); time.Now().Before(until); {
		time.Sleep(min(time.Until(until), e.unit/10))
		e.judge()
	}
}

// change carries out a step whose effect can take a delay. It keeps the ends that the step is too late for. The caller
// then changes the model.
func (e *episode) change(delay time.Duration, do func()) moment {
	during := at(time.Now())
	do()
	during.last = time.Now()

	e.keepEnds(during.within(delay))
	return during
}

func (e *episode) keepEnds(change moment) {
	for _, c := range e.open {
		e.noteWork(c.user, c.host, c.lastWork())
	}
	for _, c := range e.open {
		c.over = c.over.or("", e.endOf(c).passed(change))
	}
	for _, u := range e.users {
		if u != nil {
			u.over = u.over.or("", e.endOfSession(u).passed(change))
		}
	}
}

// judge checks both sides for each connection, and forgets those that have ended.
func (e *episode) judge() {
	e.keepEnds(at(time.Now()))
	e.hangUp(func(c *connection) bool {
		passed, ended := c.state()
		end := e.endOf(c)
		due := later(end.last, c.opened.first)
		name := fmt.Sprintf("the connection of %s to %s at host %d from %s", c.user.name, serviceNames[c.service], c.host,
			e.clock(c.opened.first))

		switch {
		case passed.After(due.Add(precision)):
			e.t.Errorf("too late (%s): %s carries data at %s, after its end at %s", end.cause, name, e.clock(passed),
				e.clock(due))
		case ended.IsZero() && time.Since(due) > 3*e.slack:
			e.t.Errorf("too late (%s): %s is still open after its end at %s", end.cause, name, e.clock(due))
		case ended.IsZero():
			return false
		case ended.Before(end.first.Add(-precision)):
			e.t.Errorf("too early: %s has ended at %s, before %s", name, e.clock(ended), e.clock(end.first))
		case passed.IsZero():
			e.ends["refused"]++
		case end.last.Sub(end.first) > 2*e.every+2*e.slack:
			e.ends["within a wide span"]++
		default:
			e.ends[end.cause]++
		}
		return true
	})
}

func (e *episode) hangUp(which func(*connection) bool) {
	e.open = slices.DeleteFunc(e.open, func(c *connection) bool {
		if !which(c) {
			return false
		}

		c.close()
		e.noteWork(c.user, c.host, c.lastWork())
		return true
	})
}
