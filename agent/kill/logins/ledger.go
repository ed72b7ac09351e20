// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// maxEntries limits the logins in a Ledger. Beyond half of it, empty logins and those on lost hosts are dropped.
const maxEntries = 32768

// lateLogins is how long after an upgrade the old process may add the logins of connections that it had accepted.
const lateLogins = 10 * time.Minute

// Errors of Connectors.AskLogins.
var (
	ErrSilent    = errors.New("no response")
	ErrUntracked = errors.New("it no longer tracks processes")
)

// Connectors reaches the hosts behind connectors. An instance tells a connector from its standbys, which don't know its
// logins. Implementations are safe for concurrent use.
type Connectors interface {
	// AskLogins sends dialout.ActionLogins, and returns the messages after the Answer. They end when ctx is done.
	AskLogins(ctx context.Context, name, instance string, r dialout.Request) (io.Reader, error)
	IsConnected(name, instance string) bool
	// Generation grows with each removal of a name. A connector that was removed or forgotten isn't known.
	Generation(name string) (g dialout.Generation, isKnown bool)
}

// LedgerConfig configures a Ledger. All fields are required.
type LedgerConfig struct {
	Dir        string
	BootID     string
	Clock      session.Clock
	Log        *slog.Logger
	Connectors Connectors
	// IsAbandoned reports whether a service now has "processes: never".
	IsAbandoned func(service string) bool
}

// Ledger does for logins behind connectors what the kernel's records do for those on this host. It's on disk, so that a
// kill knows whom to ask, and whom it couldn't reach. It is safe for concurrent use.
type Ledger struct {
	LedgerConfig
	started  session.Instant
	wake     chan struct{} // has room for one: there's something to ask or to store
	finished func()        // tells the Tracker that a host has confirmed an end

	writing sync.Mutex // held while a file is written

	mu      sync.Mutex
	entries map[uint64]*entry
	damaged map[string]error // by path
}

// entry is one login in the Ledger. Ledger.mu guards it.
type entry struct {
	stored
	id       uint64
	deadline session.Instant // of no effect: a host waits for its node

	isOnDisk, isDirty bool
	claimed           session.Instant // its last connection
	ending            session.Instant // when End was last changed
	due               session.Instant // when to ask its host again

	// These are from the host's last answer, to a request that was sent at asked.
	asked   session.Instant
	answer  reaper.Status
	outcome reaper.Outcome
	users   map[uint32]string
	failure error
}

// host is one instance of a connector.
type host struct{ name, instance string }

func (e *entry) host() host   { return host{servicename.Host(e.Service), e.Instance} }
func (e *entry) isDone() bool { return e.outcome.Done != 0 }

// NewLedger reads the logins that earlier processes have stored.
func NewLedger(c LedgerConfig) *Ledger {
	l := &Ledger{LedgerConfig: c, started: c.Clock.Boot(), wake: make(chan struct{}, 1), entries: map[uint64]*entry{}}
	l.load()
	return l
}

// remoteBit is set in the IDs of a Ledger, and never in a socket's cookie, which is the ID of a login on this host.
const remoteBit = 1 << 63

func idOf(instance, label string) uint64 {
	sum := sha256.Sum256([]byte(instance + " " + label))
	return binary.BigEndian.Uint64(sum[:]) | remoteBit
}

func isRemote(id uint64) bool { return id&remoteBit != 0 }

func (l *Ledger) isEmpty() bool {
	if l == nil {
		return true
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries) == 0
}

// claim records a connection that its connector has claimed, and returns its login once that is on the disk.
func (l *Ledger) claim(c *session.Connection, r reaper.Record) (uint64, error) {
	if c.Login.Label == "" {
		return 0, errors.New("the connector couldn't track them; see its log")
	}
	id := idOf(c.Login.Instance, c.Login.Label)
	generation, _ := l.Connectors.Generation(servicename.Host(c.Service))

	l.mu.Lock()
	e := l.entries[id]
	if e == nil && len(l.entries) >= maxEntries {
		l.mu.Unlock()
		return 0, fmt.Errorf("this node already tracks %d logins behind connectors", maxEntries)
	}
	if e == nil {
		e = l.newEntry(id, stored{Service: c.Service, Instance: c.Login.Instance, Label: c.Login.Label,
			Generation: generation, Owner: r.Owner, BootID: l.BootID})
		e.deadline = r.Deadline
		l.entries[id] = e
	}
	e.claimed = l.Clock.Boot()
	e.due = e.claimed.Add(minPoll)
	e.isOnDisk = e.isOnDisk && !e.Empty
	e.Empty = false
	isOnDisk := e.isOnDisk
	l.mu.Unlock()

	wait.Wake(l.wake)
	if isOnDisk {
		return id, nil
	}
	return id, l.write(e)
}

func (l *Ledger) newEntry(id uint64, s stored) *entry {
	now := l.Clock.Boot()
	e := &entry{stored: s, id: id, claimed: now, ending: now}
	e.answer.Forks = 1 // until the host says that it has tagged nothing
	return e
}

// update replaces the owner of a login. Run stores it, so that no kill waits for the disk.
func (l *Ledger) update(r reaper.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if e := l.entries[r.Login]; e != nil {
		e.isDirty = e.isDirty || !bytes.Equal(e.Owner, r.Owner)
		e.Owner = r.Owner
		e.deadline = r.Deadline
	}
}

// end marks logins as ending. Run or list tells their hosts.
func (l *Ledger) end(ids []uint64, gently bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	how := endKill
	if gently {
		how = endTerminate
	}
	for _, id := range ids {
		if e := l.entries[id]; e != nil && e.End != endKill && e.End != how {
			e.End = how
			e.isDirty = true
			e.ending = l.Clock.Boot()
			e.due = e.ending
		}
	}
	wait.Wake(l.wake)
}

// list returns all logins. It first asks the hosts of some of them, and waits for the ends among those.
func (l *Ledger) list(ctx context.Context, ask []uint64, patience time.Duration) []status {
	if l.Clock.Boot().Sub(l.started) < lateLogins || l.damage() != "" {
		l.load()
	}

	l.mu.Lock()
	hosts := map[host][]*entry{}
	for _, id := range ask {
		if e := l.entries[id]; e != nil && !e.isDone() && l.isWorthAskingLocked(e) {
			hosts[e.host()] = append(hosts[e.host()], e)
		}
	}
	l.mu.Unlock()

	var asking sync.WaitGroup
	for h, entries := range hosts {
		asking.Go(func() { l.ask(ctx, h, entries, true, patience) })
	}
	asking.Wait()

	l.mu.Lock()
	defer l.mu.Unlock()

	all := make([]status, 0, len(l.entries))
	for _, e := range l.entries {
		if !l.IsAbandoned(e.Service) {
			all = append(all, l.statusLocked(e))
		}
	}
	return all
}

func (l *Ledger) statusLocked(e *entry) status {
	s := status{Status: e.answer, connector: e.host().name, instance: e.Instance, unixUsers: e.users}
	s.ID = e.id
	s.Service = e.Service
	s.Owner = e.Owner
	s.Deadline = e.deadline
	s.Empty = e.Empty

	if e.End != "" {
		s.Outcome = new(e.outcome)
	}
	switch killAt := e.ending.Add(reaper.Grace); { // as in the kernel's record, Ended is the time of SIGKILL
	case e.End == endKill:
		s.Ended = e.ending
	case e.End == endTerminate && e.isDone():
		s.Ended = min(killAt, e.outcome.Done)
	case e.End == endTerminate && l.Clock.Boot() > killAt:
		s.Ended = killAt
	}

	switch {
	case e.isDone(), e.failure == nil:
	case e.Empty: // it can't have gained a process without a connection, but its host is still told of the end
		if s.Outcome != nil {
			s.Outcome.Done = e.ending
		}
	case l.isLostLocked(e):
		s.Status = reaper.Status{Login: s.Login, Deadline: s.Deadline, Outcome: s.Outcome}
		if s.Outcome != nil {
			*s.Outcome = reaper.Outcome{}
		}
		s.isLost = true
	default:
		s.failure = e.failure
	}
	return s
}
