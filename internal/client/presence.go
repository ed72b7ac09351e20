// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client/lastinput"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	// desktopPatience is how long a new connection waits for the desktop if it can fall back on a recent look.
	desktopPatience = 100 * time.Millisecond
	// firstPatience is how long it waits otherwise. A busy computer needs several tenths of a second, and a connection
	// that gives up counts its traffic for its whole life.
	firstPatience = time.Second
	// desktopTimeout ends a look at a desktop that hangs.
	desktopTimeout = 2 * time.Second
	// freshLook is how long a look serves new connections, so that a burst of them costs one.
	freshLook = time.Second
	// staleLook is how long a look serves them if the next one is slow. Input since then is missing from their marks.
	// It is longer than the pause between the looks for an open tunnel.
	staleLook = maxKeepActive + 2*desktopTimeout
	// beforeSignIn is how long before a sign-in the desktop must have been in use.
	beforeSignIn = time.Minute
)

// Why a computer does not report input. Each fits after "because".
var (
	errSlowDesktop   = errors.New("the desktop is too slow to respond")
	errUnusedDesktop = errors.New("this computer's desktop hasn't been used since you signed in")
	errNoPerson      = errors.New("this session doesn't belong to a human user")
	errNoSession     = errors.New("you are not signed in")
	errOtherUsers    = errors.New("the ports are shared with other users")
)

// thisComputer is shared by all tunnels of the process.
var thisComputer = &computer{devices: ownDevices{}}

// inputDevices tell the age of the last input: see package lastinput.
type inputDevices interface {
	atDesktop(context.Context) (lastinput.Reading, error)
	atTerminals() (time.Duration, bool)
}

type ownDevices struct{}

func (ownDevices) atDesktop(ctx context.Context) (lastinput.Reading, error) {
	return lastinput.AtDesktop(ctx)
}
func (ownDevices) atTerminals() (time.Duration, bool) { return lastinput.AtTerminals() }

// computer knows when somebody has last used this computer. It is safe for concurrent use.
type computer struct {
	devices inputDevices

	mu      sync.Mutex
	known   lastUse
	looked  time.Time     // when the last look ended
	looking chan struct{} // closed at the end of the present look; or nil
}

// lastUse has the times of the last input. A desktop that fails keeps its last time, and so gives no input.
type lastUse struct {
	source   string    // of desktop; empty until a desktop has answered
	desktop  time.Time // the last input there
	anywhere time.Time // also at the user's terminals
	failure  error     // of the last look at the desktop
}

// lastUse returns what is known after a look, or after patience. The error says why that is too little for a mark.
func (c *computer) lastUse(ctx context.Context, patience time.Duration) (lastUse, error) {
	if done := c.beginLook(); done != nil {
		select {
		case <-done:
		case <-time.After(patience):
		case <-ctx.Done():
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	isStale := c.known.failure == nil && time.Since(c.looked) > staleLook
	switch {
	case c.known.source != "" && !isStale:
		return c.known, nil
	case c.known.failure != nil:
		return c.known, c.known.failure
	}
	return c.known, errSlowDesktop
}

// patience returns how long a new connection waits for a look. A recent one that has failed shortens the wait, too, so
// that a hung desktop doesn't hold up each connection.
func (c *computer) patience() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()

	if time.Since(c.looked) > staleLook {
		return firstPatience
	}
	return desktopPatience
}

// beginLook returns a channel that is closed at the end of a look, or nil if the last one is fresh. The look can
// outlast its caller by desktopTimeout, so that a slow desktop still serves the next connection.
func (c *computer) beginLook() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()

	isFresh := time.Since(c.looked) < freshLook
	if c.looking == nil && !isFresh {
		c.looking = make(chan struct{})
		go c.look()
	}
	return c.looking
}

func (c *computer) look() {
	ctx, cancel := context.WithTimeout(context.Background(), desktopTimeout)
	defer cancel()
	reading, err := c.devices.atDesktop(ctx)
	terminalAge, hasTerminal := c.devices.atTerminals()
	now := time.Now()

	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.known.source = reading.Source
		c.known.desktop = now.Add(-reading.Age)
	}
	c.known.anywhere = c.known.desktop
	if typed := now.Add(-terminalAge); hasTerminal && typed.After(c.known.desktop) {
		c.known.anywhere = typed
	}

	c.known.failure = err
	c.looked = now
	close(c.looking)
	c.looking = nil
}

// lastUseFor returns the last input, if this computer can speak for the person of the stored session. Otherwise the
// error says why the traffic must count.
func (c *computer) lastUseFor(ctx context.Context, store *Store) (lastUse, error) {
	use, err := c.lastUse(ctx, c.patience())
	if err != nil {
		return use, err
	}

	sess, signedIn, err := store.loadSignIn()
	switch {
	case err != nil:
		return use, errNoSession
	case sess.Method == session.MethodToken || sess.Method == session.MethodControl:
		return use, errNoPerson
	case use.desktop.Before(signedIn.Add(-beforeSignIn)):
		// The person works by a way that the desktop cannot see, such as a remote editor. The age alone must not
		// decide this: a program that reconnects just before the end would escape.
		return use, cmp.Or(use.failure, errUnusedDesktop)
	}
	return use, nil
}

// loadSignIn returns the stored session, and when it began by this computer's clock, which can differ from the agent's.
func (s *Store) loadSignIn() (sess api.Session, began time.Time, err error) {
	// If the file is replaced between these steps, the sign-in seems earlier for once, but never later.
	file, err := os.Stat(s.Path(sessionFile))
	if err != nil {
		return sess, began, err
	}
	if sess, err = s.LoadSession(); err != nil {
		return sess, began, err
	}

	ageWhenStored := sess.Deadline.Sub(sess.Created) - sess.DeadlineLeft.Duration()
	return sess, file.ModTime().Add(-ageWhenStored), nil
}

// Presence says whether a process can tell when somebody uses its computer. Where it can, the person counts for the
// idle timeout at the services with api.Service.CountsPerson.
type Presence struct {
	Source  string `json:"source,omitempty"`  // GNOME, X11, Windows or macOS; empty if it cannot
	Problem string `json:"problem,omitempty"` // why it cannot; with Source, why that has stopped answering
}

// PresenceFor returns the Presence of this process for the user's session at an agent.
func PresenceFor(ctx context.Context, agent *Agent) Presence {
	use, err := thisComputer.lastUseFor(ctx, agent.Store)
	switch {
	case err != nil:
		return Presence{Problem: err.Error()}
	case use.failure != nil:
		return Presence{Source: use.source, Problem: use.failure.Error()}
	}
	return Presence{Source: use.source}
}
