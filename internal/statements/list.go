// SPDX-License-Identifier: Apache-2.0

// Package statements keeps a node's list of database statements that may still be running even though their connections
// are closed. An entry outlives its connection, its session, and the proxy process. The package doesn't speak any
// database protocol.
//
//	list.go   the entries and their limits
//	retry.go  further attempts to stop them, and their expiration
//	slow.go   cancellations that finish after their connection was reported closed
//	count.go  which statements count as canceled, and which may have committed
//	locks.go  relays that hold locks that statements may be waiting for
//	turns.go  the order of first cancellation attempts
//	await.go  entries whose relays are waiting for the server's response
//	clear.go  entries that an administrator checked
//	files.go  one file per entry, which other proxy processes read
//	slots.go  which open connections are busy, for the process that takes over after a crash
//	gap.go    the period after a power failure, when the slots are missing
//
// forgotten.go remembers whose entries expired.
package statements

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// Lifetime is how long an entry stays after the last sign that its statement runs.
	Lifetime = time.Hour

	// Beyond maxPerPerson, statements are only counted, in one entry for each session. Beyond maxEntries, they are
	// counted in one entry that every order reports.
	maxPerPerson = 1024
	maxEntries   = 16384
	overflowKey  = "overflow"

	// Statements that are not visible have lower limits and sums of their own, so that they never make an order fail.
	maxNotVisiblePerPerson = 64
	notVisibleKey          = "not-visible"

	// rememberEnd is longer than the report of a cancel can be late.
	rememberEnd = time.Minute
)

// Entry describes the statements of one connection.
type Entry struct {
	api.RunningStatement
	Key   string          `json:"key"` // see KeyOf
	Owner session.Session `json:"owner"`
	// Target tells Config.Stop how to find the statement. It is empty if nothing can be tried.
	Target json.RawMessage `json:"target,omitempty"`
	// Awaited says that the relay still reads the server's connection, and will update the entry.
	Awaited bool `json:"awaited,omitempty"`
	// CancelUntil is set while the first cancel is under way, to the time at which its relay gives up.
	CancelUntil time.Time `json:"cancel_until,omitzero"`
	// NotVisible says that the entry is only a warning: see ErrNotVisible.
	NotVisible bool `json:"not_visible,omitempty"`
	// ClearedBy is set for the change Cleared. Why then has the administrator's reason.
	ClearedBy api.Caller `json:"-"`
}

// SetOutcome notes why an attempt has not shown the end.
func (e *Entry) SetOutcome(err error) {
	e.NotVisible = errors.Is(err, ErrNotVisible)
	e.Why = Explain(err)
	if e.NotVisible {
		e.Why = err.Error()
		e.Target = nil
		e.Awaited = false
	}
}

// listing returns the change that adds an entry.
func (e *Entry) listing() Change {
	if e.NotVisible {
		return NotVisible
	}
	return Listed
}

// KeyOf returns a name for a connection that is the same in all processes, and is not used again.
func KeyOf(c *session.Connection) string { return fmt.Sprintf("%d-%d", c.Opened.UnixMicro(), c.ID) }

// EntryOf returns an entry with all that a connection knows about itself.
func EntryOf(c *session.Connection) Entry {
	e := Entry{Key: KeyOf(c),
		RunningStatement: api.RunningStatement{Session: c.Session(), Connection: c.ID, Service: c.Service, Count: 1}}
	if len(c.Accounts) == 1 {
		e.Account = c.Accounts[0]
	}
	return e
}

// Change says what has happened to an entry.
type Change string

// The changes of an entry. All but Listed and NotVisible remove it.
const (
	Listed     Change = "may-run"
	NotVisible Change = "not-visible"
	Cleared    Change = "cleared"
	Stopped    Change = "stopped"
	Ended      Change = "ended"
	Expired    Change = "expired"
)

// Config of a List. Only Clock and Log are needed.
type Config struct {
	Clock session.Clock
	Log   *slog.Logger
	// Dir is for the entries, and SlotDir for the slots. SlotDir should be in memory. If it cannot be used, the slots
	// go to Dir.
	Dir, SlotDir string
	// BootID differs after each start of the host.
	BootID string
	// Session returns a session, also one that has ended.
	Session func(session.ID) (session.Session, bool)
	// Stop tries to stop the statements of an entry. Without an error, the server has shown their end.
	Stop func(context.Context, Entry) (cancelled int, err error)
	// Changed reports a change. It must not block, or call the List.
	Changed func(Entry, Change)
	// Alone reports whether no other proxy process runs that could leave entries. Without it, Run never rests.
	Alone func() bool
}

// List is safe for concurrent use.
type List struct {
	// Turns orders the first cancels of this process.
	Turns Turns

	cfg   Config
	slots slotFile

	retired  atomic.Bool
	inserted chan struct{} // ends a rest of Run

	endingMu sync.Mutex       // may be taken with mu held
	ending   map[string]Entry // see Begin
	kills    map[string]kill  // see NoteKill

	mu        sync.Mutex // is held while files are used
	items     map[string]*item
	perPerson map[person]int
	ended     map[string]time.Time      // keys, for rememberEnd
	stopped   map[string]*stoppedEntry  // likewise
	finished  map[string]*finishedEntry // likewise
	gap       gap
	forgotten forgotten
}

type person struct {
	issuer, subject string
	notVisible      bool
}

func (e *Entry) person() person {
	return person{e.Owner.Identity.Issuer, e.Owner.Identity.Subject, e.NotVisible}
}

// item is an entry with the state of its attempts.
type item struct {
	Entry
	saved   bool            // it has a file
	tried   session.Instant // when the last attempt began
	attempt chan struct{}   // nil unless one is under way; closed at its end
	pause   time.Duration
	due     time.Time

	unreported bool // it was added after Retire
	inherited  bool // another process has written its file
}

// New returns a List. It reads what other processes have left when Run or Stop is called.
func New(c Config) *List {
	return &List{cfg: c, slots: slotFile{dirs: []string{c.SlotDir, c.Dir}, created: make(chan struct{})},
		items: map[string]*item{}, perPerson: map[person]int{}, ended: map[string]time.Time{},
		stopped: map[string]*stoppedEntry{}, finished: map[string]*finishedEntry{}, kills: map[string]kill{},
		ending: map[string]Entry{}, inserted: make(chan struct{}, 1)}
}

// Begin notes that the first cancel of a connection is under way. Add or End must follow. Most cancels succeed at once,
// so the entry is listed only if an order asks for it meanwhile, or if another process takes the orders.
//
// It never waits for the disk.
func (l *List) Begin(e Entry) {
	l.endingMu.Lock()
	l.ending[e.Key] = e
	l.endingMu.Unlock()

	if l.retired.Load() {
		go l.listIfEnding(e)
	}
}

// listEnding lists the selected entries of Begin. It calls selects without a lock.
func (l *List) listEnding(selects func(Entry) bool) {
	for _, e := range l.allEnding() {
		if selects(e) {
			l.listIfEnding(e)
		}
	}
}

func (l *List) allEnding() []Entry {
	l.endingMu.Lock()
	defer l.endingMu.Unlock()
	return slices.Collect(maps.Values(l.ending))
}

func (l *List) listIfEnding(e Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if _, found := l.takeEnding(e.Key); found {
		l.addLocked(e, 0)
	}
}

// takeEnding forgets an entry of Begin, and returns it.
func (l *List) takeEnding(key string) (_ Entry, found bool) {
	l.endingMu.Lock()
	defer l.endingMu.Unlock()

	e, found := l.ending[key]
	delete(l.ending, key)
	return e, found
}

// Add lists statements whose end an attempt has not shown. That attempt began at tried. The relay's own entry
// updates one with WhyUnreported.
func (l *List) Add(e Entry, tried session.Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if cancelled := l.takeCount(e.Key); cancelled > 0 {
		l.endLocked(e.Key, cancelled)
	}
	if _, over := l.ended[e.Key]; over && e.Why == WhyUnreported {
		l.keepStoppedLocked(e) // the relay's report came too late for the terminator
		if l.killed(e.Key) == 0 && l.items[e.Key] == nil {
			l.noteFinishedLocked(e)
		}
	}

	if l.items[e.Key] == nil {
		l.loadLocked(e.Key, tried) // an old process may know more
	}
	l.addLocked(e, tried)
}

func (l *List) addLocked(e Entry, tried session.Instant) {
	if begun, _ := l.takeEnding(e.Key); e.Why == WhyUnreported {
		e.CancelUntil = begun.CancelUntil
	}
	if _, over := l.ended[e.Key]; over {
		return
	}
	switch it := l.items[e.Key]; {
	case it == nil:
	case it.NotVisible, e.Why == WhyUnreported:
		return
	case e.NotVisible:
		e.Since = it.Since
		e.Owner = it.Owner
		l.dropLocked(it)
	default:
		it.learn(e)
		l.saveLocked(it)
		return
	}

	if e.Since.IsZero() {
		e.Since = time.Now()
	}
	e.Until = time.Now().Add(Lifetime)
	l.findOwner(&e)
	l.reportLocked(e, e.listing())

	if inAll, perPerson := e.limits(); len(l.items) >= inAll || l.perPerson[e.person()] >= perPerson {
		l.deleteFile(e.Key)
		l.countLocked(e)
		return
	}
	l.saveLocked(l.insertLocked(e, tried))
}

func (e *Entry) limits() (inAll, perPerson int) {
	if e.NotVisible {
		return maxEntries / 2, maxNotVisiblePerPerson
	}
	return maxEntries, maxPerPerson
}

func (it *item) learn(e Entry) {
	it.Awaited = e.Awaited
	it.CancelUntil = e.CancelUntil
	it.Target = e.Target
	it.ServerID = e.ServerID
	it.Why = e.Why
}

// countLocked adds statements for which there is no room to a sum, which expires or is cleared.
func (l *List) countLocked(e Entry) {
	l.ended[e.Key] = time.Now() // so that it counts once

	key := overflowKey
	if e.NotVisible {
		key = notVisibleKey
	}

	sum := Entry{Key: key + "-" + e.Session.String(), Owner: e.Owner,
		RunningStatement: api.RunningStatement{Session: e.Session, User: e.User}}
	if inAll, _ := e.limits(); l.items[sum.Key] == nil && len(l.items) >= inAll {
		sum = Entry{Key: key}
	}

	it := l.items[sum.Key]
	if it == nil {
		sum.NotVisible = e.NotVisible
		sum.Connection = e.Connection // for Clear
		sum.Service = e.Service
		sum.Since = e.Since
		sum.Why = "there are too many statements to list; find them in the audit log and stop them on their servers"
		it = l.insertLocked(sum, 0)
	}
	it.Count += e.Count
	it.Until = e.Until
	l.saveLocked(it)
}

func (l *List) insertLocked(e Entry, tried session.Instant) *item {
	it := &item{Entry: e, tried: tried, pause: firstPause, due: time.Now().Add(firstPause)}
	it.unreported = l.retired.Load()
	l.items[e.Key] = it
	l.perPerson[e.person()]++

	wait.Wake(l.inserted)
	return it
}

// findOwner updates the copy of the session, if that is still known.
func (l *List) findOwner(e *Entry) {
	if l.cfg.Session != nil {
		if s, known := l.cfg.Session(e.Session); known {
			e.Owner = s
			e.Session = s.ID
		}
	}
	e.Owner.ID = e.Session
	e.User = e.Owner.Identity.Label()
}

// End notes that the server has shown the end of a connection's statements. They need not be listed yet. It returns how
// many were cancelled, by the caller or by another attempt.
func (l *List) End(key string, cancelled int) int {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.endLocked(key, cancelled)
	return l.killed(key)
}

func (l *List) endLocked(key string, cancelled int) {
	cancelled = max(cancelled, l.takeCount(key)) // whoever notices the end of an old process's statements
	if cancelled > 0 {
		l.NoteKill(key, max(cancelled, l.killed(key)))
	}

	l.takeEnding(key)
	l.ended[key] = time.Now()
	switch it := l.items[key]; {
	case it == nil, it.NotVisible: // the terminator takes the report of that outcome for an end
	case l.killed(key) > 0:
		l.removeLocked(it, Stopped)
		l.keepStoppedLocked(it.Entry)
	default:
		l.removeLocked(it, Ended)
		l.finished[key] = &finishedEntry{Entry: it.Entry, at: l.cfg.Clock.Boot()}
	}
}

func (l *List) removeLocked(it *item, why Change) {
	if why == Expired {
		l.forgetLocked(&it.Entry)
	}

	l.dropLocked(it)
	if why == Stopped && l.retired.Load() {
		l.leaveCount(it.Key)
	}
	l.deleteFile(it.Key)
	if why == Cleared || !it.NotVisible { // that outcome has its record
		l.reportLocked(it.Entry, why)
	}
}

func (l *List) dropLocked(it *item) {
	delete(l.items, it.Key)
	l.perPerson[it.person()]--
	if l.perPerson[it.person()] == 0 {
		delete(l.perPerson, it.person())
	}
}

func (l *List) reportLocked(e Entry, c Change) {
	if l.cfg.Changed != nil && !l.retired.Load() {
		l.cfg.Changed(e, c)
	}
}

// Retire leaves attempts and reports to the process that an upgrade has started. Add and End reach it through the files.
func (l *List) Retire() {
	l.retired.Store(true)
	l.listEnding(func(Entry) bool { return true })
}

// Summary returns the number of statements that may run, and the oldest entry.
func (l *List) Summary() (count int, oldest api.RunningStatement) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, it := range l.items {
		if it.NotVisible {
			continue
		}
		if count == 0 || it.Since.Before(oldest.Since) {
			oldest = it.RunningStatement
		}
		count += it.Count
	}
	return count, oldest
}
