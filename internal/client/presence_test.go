// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client/lastinput"
	"github.com/curfew-proxy/curfew/internal/session"
)

var errNoDesktop = errors.New("no desktop was found")

// fakeDesk has the last input at a desktop and at a terminal. A zero time means that there is no such source.
type fakeDesk struct {
	desktop, terminal time.Time
	delay             time.Duration
}

func (d *fakeDesk) computer() *computer { return &computer{devices: d} }

func (d *fakeDesk) atDesktop(context.Context) (lastinput.Reading, error) {
	time.Sleep(d.delay)
	if d.desktop.IsZero() {
		return lastinput.Reading{}, errNoDesktop
	}
	return lastinput.Reading{Source: "X11", Age: time.Since(d.desktop)}, nil
}

func (d *fakeDesk) atTerminals() (time.Duration, bool) {
	return time.Since(d.terminal), !d.terminal.IsZero()
}

// storeWithSignIn returns a store whose session has begun an hour ago. The agent's clock is a day ahead.
func storeWithSignIn(t *testing.T, method string) *Store {
	const age, lifetime, sinceStored = time.Hour, 12 * time.Hour, 20 * time.Minute

	created := time.Now().Add(24*time.Hour - age)
	sess := api.Session{Method: method, Created: created, Deadline: created.Add(lifetime),
		DeadlineLeft: api.Seconds(lifetime - age + sinceStored)}

	store := OpenStore(t.TempDir(), Address{})
	stored := time.Now().Add(-sinceStored)
	err := errors.Join(store.writeJSON(sessionFile, sess), os.Chtimes(store.Path(sessionFile), stored, stored))
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func TestWhenTheComputerSpeaksForThePerson(t *testing.T) {
	const none = time.Duration(-1)

	for name, c := range map[string]struct {
		desktop, terminal time.Duration // ages
		method            string
		age               time.Duration
		err               error
	}{
		"a used desktop":                  {desktop: time.Second, terminal: time.Hour, age: time.Second},
		"she has left after the sign-in":  {desktop: time.Hour + 50*time.Second, terminal: none, age: time.Hour + 50*time.Second},
		"she goes on over ssh":            {desktop: time.Hour, terminal: time.Second, age: time.Second},
		"an unused desktop":               {desktop: time.Hour + 70*time.Second, terminal: none, err: errUnusedDesktop},
		"a terminal beside an unused one": {desktop: 9 * time.Hour, terminal: time.Second, err: errUnusedDesktop},
		"only a terminal":                 {desktop: none, terminal: time.Second, err: errNoDesktop},
		"a machine":                       {terminal: none, method: session.MethodToken, err: errNoPerson},
	} {
		synctest.Test(t, func(t *testing.T) {
			var desk fakeDesk
			if c.desktop != none {
				desk.desktop = time.Now().Add(-c.desktop)
			}
			if c.terminal != none {
				desk.terminal = time.Now().Add(-c.terminal)
			}

			use, err := desk.computer().lastUseFor(t.Context(), storeWithSignIn(t, c.method))

			if age := time.Since(use.anywhere); err != c.err || err == nil && age != c.age {
				t.Errorf("%s: the last input was %v ago: %v", name, age, err)
			}
		})
	}
}

func TestDesktopThatComesAndGoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var desk fakeDesk
		c := desk.computer()
		store := storeWithSignIn(t, session.MethodBrowser)
		if _, err := c.lastUseFor(t.Context(), store); err != errNoDesktop {
			t.Errorf("before the desktop has started: %v", err)
		}

		time.Sleep(time.Minute)
		input := time.Now()
		desk.desktop = input
		if _, err := c.lastUseFor(t.Context(), store); err != nil {
			t.Errorf("with the desktop: %v", err)
		}

		// Otherwise a pool would hold the session of a person who has logged out of her desktop.
		time.Sleep(time.Minute)
		desk.desktop = time.Time{}
		if use, err := c.lastUseFor(t.Context(), store); err != nil || !use.anywhere.Equal(input) || use.failure == nil {
			t.Errorf("after the desktop has ended: %+v, %v", use, err)
		}

		time.Sleep(2 * time.Hour)
		if _, err := c.lastUseFor(t.Context(), storeWithSignIn(t, session.MethodBrowser)); err != errNoDesktop {
			t.Errorf("after a new sign-in: %v", err)
		}
	})
}

// A mark from an old look would hide her input since then, and a short connection sends no report.
func TestSlowDesktopServesOnlyTheConnectionsSoonAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		desk := fakeDesk{desktop: time.Now(), delay: desktopTimeout}
		c := desk.computer()
		store := storeWithSignIn(t, session.MethodBrowser)

		pauses := []time.Duration{0, maxKeepActive + desktopTimeout, 2 * time.Minute}
		for i, want := range []error{errSlowDesktop, nil, errSlowDesktop} {
			time.Sleep(pauses[i])
			began := time.Now()
			if _, err := c.lastUseFor(t.Context(), store); err != want || time.Since(began) > time.Second {
				t.Errorf("after %v: %v, want %v", time.Since(began), err, want)
			}
		}
		time.Sleep(desktopTimeout) // the last look ends
	})
}

// Without a mark, the traffic of a connection would count for its whole life.
func TestConnectionWaitsForABusyDesktop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		desk := fakeDesk{delay: 900 * time.Millisecond}
		c := desk.computer()
		store := storeWithSignIn(t, session.MethodBrowser)

		for _, when := range []string{"at first", "after a pause"} {
			input := time.Now()
			desk.desktop = input
			if use, err := c.lastUseFor(t.Context(), store); err != nil || !use.anywhere.Equal(input) {
				t.Errorf("%s: %+v, %v", when, use, err)
			}
			time.Sleep(time.Hour)
		}
	})
}

func TestHungDesktopDelaysOnlyTheFirstConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		desk := fakeDesk{delay: desktopTimeout}
		c := desk.computer()
		store := storeWithSignIn(t, session.MethodBrowser)

		limit := time.Second
		for i := range 10 {
			began := time.Now()
			if _, err := c.lastUseFor(t.Context(), store); err == nil || time.Since(began) > limit {
				t.Errorf("connection %d after %v: %v", i, time.Since(began), err)
			}
			limit = desktopPatience
			time.Sleep(10 * time.Second)
		}
	})
}
