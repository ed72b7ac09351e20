// SPDX-License-Identifier: Apache-2.0

package session

import (
	"fmt"
	"sync"
	"time"
	"unique"
)

// Store keeps sessions across restarts. The table calls it concurrently, without holding its lock. A later call for a
// session wins over an earlier one, and an end wins over everything.
type Store interface {
	// Save returns when the sessions are on the disk. Each call writes to the disk once.
	Save(...Session) error
	// SaveSoon and DeleteSoon do not block; a crash may lose them.
	SaveSoon(Session)
	DeleteSoon(ID)
}

// TableConfig configures a Table. All fields are required except those marked optional.
type TableConfig struct {
	Clock Clock
	Alarm Alarm // optional: default is a TimerAlarm
	Store Store // optional: without it nothing outlives the process
	// Observer and Peers are optional. Observe and Share set them for parts that need the table themselves.
	Observer Observer
	Peers    Peers
	// EmailTrust returns Identity.EmailVouched and EmailDoubted for an issuer's sessions that have neither; optional.
	// It is called with the table's lock held.
	EmailTrust func(issuer string) (vouched, doubted bool)
	// Timebase converts the clocks of other nodes; optional: a node without a cluster needs none.
	Timebase Timebase
	// Cutoffs keeps cutoffs as Store keeps sessions; optional.
	Cutoffs CutoffStore
	// MaxSessions limits live sessions, MaxConns the connections of one session; zero means the defaults.
	MaxSessions, MaxConns int
	// Retention is how long an ended session is kept, so that its user learns why it ended.
	Retention time.Duration
}

// CutoffStore keeps cutoffs across restarts. To keep marks of ends too, it must also have a method
// SaveCutoffSoon(Cutoff), which is called like DeleteCutoffSoon.
type CutoffStore interface {
	SaveCutoff(Cutoff) error // returns when the cutoff is on the disk
	// DeleteCutoffSoon does not block, and is called under the table's lock; a crash may lose it.
	DeleteCutoffSoon(Cutoff)
}

// MaxLifetime is the longest time that a session may last. Cutoffs are kept as long.
const MaxLifetime = 366 * 24 * time.Hour

// Defaults of TableConfig.
const (
	DefaultMaxSessions = 1_000_000
	DefaultMaxConns    = 16_384
	DefaultRetention   = 24 * time.Hour
)

// Ending is a session that has just ended.
type Ending struct {
	Session Session
	Number  uint64 // identifies the session in the kernel
	Conns   []*Connection
	// OneOfMany says that the session had no connections, and that its order has ended hundreds of others before.
	OneOfMany bool
	// FromPeer says that another node has sent the end by itself. Other ends of the same order may be on their way.
	FromPeer bool
}

// Takeover is a session that has just taken over the connections of another.
type Takeover struct {
	Old, New Session
	Number   uint64 // identified Old in the kernel, and now identifies New
	Conns    []*Connection
}

// Table holds the sessions of this host, their live connections and their deadlines. It is safe for concurrent use.
// Deadlines take effect only while Run is running.
type Table struct {
	cfg TableConfig

	self       Origin
	backlogged chan struct{} // has room for one: see workOffBacklog
	passes     passes

	mu          sync.Mutex
	awaiting    map[ID]Instant // until when live sessions wait for their successors
	armed       Instant        // the time of the alarm
	number      uint64
	grace       time.Duration // beyond the idle timeout: see SetIdleGrace
	followed    *followed     // nil unless the table is being copied
	orders      orders
	endReturned sync.Cond // see order.pending
	contents

	informedUntil Instant // see SetInformedUntil
	undecided     bool    // idle sessions wait until this node is informed

	steps *ClockSteps // or nil
}

// NewTable returns an empty table.
func NewTable(cfg TableConfig) (*Table, error) {
	if cfg.Clock == nil {
		return nil, fmt.Errorf("session table: Clock is required")
	}
	if cfg.Alarm == nil {
		cfg.Alarm = NewTimerAlarm(cfg.Clock)
	}
	if cfg.MaxSessions == 0 {
		cfg.MaxSessions = DefaultMaxSessions
	}
	if cfg.MaxConns == 0 {
		cfg.MaxConns = DefaultMaxConns
	}
	if cfg.Retention == 0 {
		cfg.Retention = DefaultRetention
	}
	if cfg.Timebase == nil {
		cfg.Timebase = thisHost{}
	}
	if cfg.Observer == nil {
		cfg.Observer = NoObserver{}
	}
	t := &Table{cfg: cfg, self: cfg.Timebase.Self(), backlogged: make(chan struct{}, 1),
		number: FirstNumber(cfg.Clock.Boot()), orders: orders{byKey: map[orderKey]*order{}}, contents: newContents()}
	t.endReturned.L = &t.mu
	t.informedUntil = Forever
	return t, nil
}

// FirstNumber returns the first session number of a process that starts now: the microseconds since boot. Numbers go
// up by one for each session, so they are higher than those of earlier processes.
func FirstNumber(now Instant) uint64 { return uint64(now) / uint64(time.Microsecond) }

// Create adds a session that starts now, and returns it when it is on the disk. The session ends after absolute, or
// after idle without activity; a zero idle means no idle timeout.
//
// Some fields may be set: ID; Born, when the user authenticated, from which the time of the session counts;
// Validated, when the provider last confirmed the session; and Supersedes, a live session of the same key and user
// whose connections the new one takes over.
//
// Create returns ErrTooMany if the table is full, ErrKeyInUse if the key has another live session, ErrCutoff if a
// cutoff has ended all such sessions, a *LockedError, or the error of the store. The session was not added then.
func (t *Table) Create(s Session, absolute time.Duration) (Session, error) {
	if s.Key.IsZero() || s.Identity.Subject == "" || absolute <= 0 {
		return Session{}, fmt.Errorf("create session: key, subject, and a positive absolute timeout are required")
	}
	if absolute > MaxLifetime {
		return Session{}, fmt.Errorf("create session: %v is too long; a session can last at most %v", absolute, MaxLifetime)
	}
	now, wall := t.cfg.Clock.Boot(), t.cfg.Clock.Wall()
	if s.ID.IsZero() {
		s.ID = NewID()
	}
	if born := Instant(s.Born); born == 0 || born > now {
		s.Born = OriginTime(now)
	}
	since := now.Sub(Instant(s.Born))
	s.Created, s.Deadline, s.Until = wall, wall.Add(absolute-since), now.Add(absolute-since)
	s.Origin, s.Ends, s.Published = t.cfg.Timebase.Self(), OriginTime(s.Until), 0
	if s.Validated != 0 {
		s.Validated = max(s.Born, min(s.Validated, OriginTime(now)))
	}
	s.LastActive, s.IdleUntil, s.Ended = now, 0, nil
	t.skipEarlierPauses(&s, now)
	after, err := t.add(&s)
	if err != nil {
		return Session{}, fmt.Errorf("create session: %w", err)
	}
	if err := t.save(s); err != nil {
		t.forget(s.ID)
		return Session{}, fmt.Errorf("create session: %w", err)
	}
	for _, old := range after.finish(t) {
		t.saveSoon(old) // a restart has the same result: see Restore
	}
	t.changed(s.ID)
	return t.byIDAsItIs(s.ID), nil
}

// Restore adds a session from the store. A session whose time is up, or that another one replaced, is added as ended.
// Call Restore before Run.
func (t *Table) Restore(s Session) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byID[s.ID] != nil {
		return fmt.Errorf("session %s: %w", s.ID.Short(), ErrExists)
	}
	if s.Ended == nil && t.live >= t.cfg.MaxSessions {
		return fmt.Errorf("%w sessions: the limit is %d", ErrTooMany, t.cfg.MaxSessions)
	}
	if next := t.successorLocked(&s); next != nil && s.Ended == nil {
		end := next.supersedingEnd()
		s.Ended = &end
		t.saveSoon(s)
	}
	rival := t.byKey.get(s.Key)
	for _, ending := range t.settleLocked(t.insertLocked(s), rival, &deferredWork{}) { // there are no connections yet
		t.saveSoon(ending.Session)
	}
	return nil
}

// add adds a session that was created on this node. The caller must finish what add returns when the session is on
// the disk.
func (t *Table) add(s *Session) (*deferredWork, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byID[s.ID] != nil {
		return nil, fmt.Errorf("session %s: %w", s.ID.Short(), ErrExists)
	}
	if t.live >= t.cfg.MaxSessions && s.Supersedes.IsZero() { // otherwise it replaces another session
		return nil, fmt.Errorf("%w sessions: the limit is %d", ErrTooMany, t.cfg.MaxSessions)
	}
	if err := t.checkLocksLocked(&s.Identity); err != nil {
		return nil, err
	}
	if t.credentialUsedLocked(s) {
		return nil, ErrCredentialUsed
	}
	if err := t.checkCutoffsLocked(s); err != nil {
		return nil, err
	}
	if old := t.byKey.get(s.Key); old != nil && old.ended == nil && old.id != s.Supersedes {
		return nil, fmt.Errorf("client key: %w (session %s)", ErrKeyInUse, old.id.Short())
	}
	if old := t.byID[s.Supersedes]; !s.Supersedes.IsZero() {
		if old == nil || old.ended != nil || old.key != s.Key || !sameIdentity(old.identity.Identity, s.Identity) {
			return nil, fmt.Errorf("session %s cannot be followed: %w", s.Supersedes.Short(), ErrNotFound)
		}
		s.Generation, s.Applications = old.Generation+1, old.Applications
	}
	t.insertLocked(*s)
	return &deferredWork{followed: s.Supersedes}, nil
}

// insertLocked adds a session as it is.
func (t *Table) insertLocked(s Session) *entry {
	t.number++
	e := &entry{
		id: s.ID, key: s.Key, clock: unique.Make(s.Origin), created: unixNano(s.Created), deadline: unixNano(s.Deadline),
		idle: s.IdleTimeout, Facts: s.Facts.shared(), validated: s.Validated, born: s.Born, ends: s.Ends, published: s.Published,
		until: s.Until, lastActive: s.LastActive, ended: s.Ended, number: t.number, index: -1,
	}
	now := t.cfg.Clock.Boot()
	e.bound = e.until - drift(now)
	t.byID[e.id] = e
	t.followed.session(e.id)
	leaf := &t.leaves[LeafOf(e.id)]
	e.next, *leaf = *leaf, e
	if !e.key.IsZero() {
		e.identity = t.internLocked(&s.Identity, e.created)
		e.identity.person.add(e)
		if old := t.byKey.get(e.key); old == nil || e.preferredTo(old) {
			t.byKey.put(e)
		}
	}
	t.noteCredentialLocked(e)
	if !s.Supersedes.IsZero() {
		t.supersededBy[s.Supersedes] = e
	}
	t.bindLocked(e)
	if e.until > now {
		t.toggleLocked(e)
	}
	if e.Method == MethodBrowser && e.identity != nil {
		t.noteIssuerLocked(s.Identity.Issuer, markRule{timed: !s.Identity.AuthTime.IsZero()})
	}
	if e.ended != nil {
		t.noteEndLocked(e, false)
		e.check = t.endedCheckLocked(e)
	} else {
		t.countLocked(e, 1)
		if s.OverdueAfter != 0 {
			t.overdue[e.id] = s.OverdueAfter
		}
		e.check = t.nextCheckLocked(e, now)
	}
	t.due.put(e, e.check)
	t.setAlarmLocked()
	return e
}

// bindLocked records the bound addresses of a session. They stay until the session is deleted: see ByAddr.
func (t *Table) bindLocked(e *entry) {
	if e.identity == nil { // a tombstone
		return
	}
	for _, a := range e.BindAddrs {
		if t.byAddr[a] == nil {
			t.byAddr[a] = map[*entry]bool{}
		}
		t.byAddr[a][e] = true
	}
}

func (t *Table) unbindLocked(e *entry) {
	for _, a := range e.BindAddrs {
		delete(t.byAddr[a], e)
		if len(t.byAddr[a]) == 0 {
			delete(t.byAddr, a)
		}
	}
}

func (t *Table) setAlarmLocked() {
	if next := t.due.first(); next != t.armed {
		t.armed = next
		t.cfg.Alarm.Set(next)
	}
}

// forgetAtLocked returns when an ended entry is deleted: never before its deadline, so that no late message can bring
// the session back.
func (t *Table) forgetAtLocked(e *entry) Instant {
	retention := t.cfg.Retention
	if e.Method == MethodDrill {
		retention = drillRetention
	}
	return max(e.until, t.cfg.Clock.Boot()).Add(retention)
}

func (t *Table) save(list ...Session) error {
	if t.cfg.Store == nil || len(list) == 0 {
		return nil
	}
	return t.cfg.Store.Save(list...)
}

func (t *Table) byIDAsItIs(id ID) Session {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.byID[id]; e != nil {
		return t.sessionLocked(e)
	}
	return Session{}
}

func (t *Table) forget(id ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.byID[id]; e != nil {
		t.removeLocked(e)
	}
}

func (t *Table) removeLocked(e *entry) {
	if e.summed {
		t.toggleLocked(e)
	}
	t.attached -= len(e.conns)
	delete(t.byID, e.id)
	t.followed.session(e.id)
	at := &t.leaves[LeafOf(e.id)]
	for *at != e {
		at = &(*at).next
	}
	*at = e.next
	t.byKey.remove(e)
	if t.byCredential[e.Credential] == e {
		delete(t.byCredential, e.Credential)
	}
	if t.supersededBy[e.Supersedes] == e {
		delete(t.supersededBy, e.Supersedes)
	}
	if e.ended == nil {
		t.countLocked(e, -1)
	}
	t.unbindLocked(e)
	if e.identity != nil {
		e.identity.person.remove(e)
		t.releaseLocked(&e.identity.Identity)
	}
	t.due.remove(e)
	t.setAlarmLocked()
}
