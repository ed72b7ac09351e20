// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
	"github.com/curfew-proxy/curfew/internal/util/throttle"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// MaxPerPerson limits the logins of one person on a host, so that nobody can use up the kernel's records.
const MaxPerPerson = 1024

const (
	// reviewEvery is how often the Tracker looks for orders that have ended no session here.
	reviewEvery = time.Second
	// refreshEvery is how often it reads the records while no login is being ended.
	refreshEvery = 10 * time.Second
)

// Policy says which processes of a service end, and when. Kills always end them.
type Policy struct {
	WithSession bool // so does any other end of their session
	SpareShared bool // as in reaper.Service
	Optional    bool // a login that can't be tracked is allowed, and kills of its user report it
}

// Config of a Tracker. All fields but Ledger are required.
type Config struct {
	Table  *session.Table
	Clock  session.Clock
	Log    *slog.Logger
	Keeper *reaper.Client
	Ledger *Ledger // nil: there are no connectors
	// UntrackedFile stores the logins that connectors didn't track. It may be empty without a Ledger.
	UntrackedFile string
	// Policies returns the policy of each service that has one, by its name in the configuration. It must be fast.
	Policies func() map[string]Policy
	// Informed reports whether this node has caught up with its cluster, and so knows of extensions.
	Informed func() bool
	// Ended reports the processes of a login that has ended. If some are left, it is called again when they have gone.
	// It also reports, once, that processes go on after a provider's revocation.
	Ended func(s *session.Session, service string, end session.End, processes api.AuditedProcesses)
}

// Tracker follows the logins that this node has carried, in the proxy process. It is safe for concurrent use.
type Tracker struct {
	Config
	wake      chan struct{}          // has room for one: a session has changed
	isEmpty   atomic.Bool            // there are no logins
	isStale   atomic.Bool            // the next step must refresh
	failure   atomic.Pointer[string] // of the last step of Run; nil after a success
	survivors atomic.Int64           // processes that outlive SIGKILL
	retryLog  throttle.Log

	creating  sync.Mutex // held during the first claim of a login, so that a burst of connections shares it
	reviewing sync.Mutex // held during a refresh or a review; guards the fields of each login that are not constant

	untracked untrackedLogins

	mu     sync.Mutex
	logins map[uint64]*login
}

// login is the Tracker's copy of a record.
type login struct {
	// These never change.
	id      uint64
	service string           // in the configuration; behind a connector, SERVICE.CONNECTOR
	host    string           // the instance of its connector, or empty
	person  session.Identity // only its issuer and subject count
	added   session.Instant

	open    atomic.Pointer[session.ID] // the session whose connections may join the login; nil once it ends
	isEmpty bool                       // reaper.Status.Empty; Tracker.mu guards it

	owner   owner           // as it is stored
	session session.Session // with all that the table knows
	status  status          // at the last refresh

	cause              *session.End // why the Tracker has ended it, or nil
	killed             bool         // it has asked for SIGKILL
	recorded           recorded
	revocationRecorded time.Time // End.At of the newest one that the audit trail has
}

// New returns a Tracker. Only orders end logins unless Run is running.
func New(c Config) *Tracker {
	t := &Tracker{Config: c, wake: make(chan struct{}, 1), logins: map[uint64]*login{}}
	t.isEmpty.Store(true)
	t.untracked.file = c.UntrackedFile
	t.untracked.logins = map[untrackedKey]untrackedLogin{}
	t.loadUntracked()
	if c.Ledger != nil {
		c.Ledger.finished = func() {
			t.isStale.Store(true)
			t.Wake()
		}
	}
	return t
}

// Claim makes the kernel mark what sshd starts for a connection, if the connection's service has a policy.
func (t *Tracker) Claim(c *session.Connection, upstream *net.TCPConn) error {
	service := servicename.Key(c.Service)
	policy, isTracked := t.Policies()[service]
	if !isTracked {
		return nil
	}
	s, err := t.Table.ByID(c.Session())
	if err != nil {
		return err
	}

	if servicename.Host(service) != "" {
		if c.Login == (session.ConnectorLogin{}) {
			t.noteUntracked(s, service)
			return nil
		}
		service = c.Service
		policy.Optional = policy.Optional || c.Login.Label == "" // its host decides whether to refuse
	}

	err = t.claim(c, s, service, upstream)
	if err != nil && policy.Optional {
		t.Log.Warn("the processes of a login are not tracked", "service", c.Service, "session", s.ID, "error", err)
		t.noteUntracked(s, c.Service)
		return nil
	}
	return err
}

// claim adds a connection to the session's login, or to a new one. Service is as in login.
func (t *Tracker) claim(c *session.Connection, s session.Session, service string, upstream *net.TCPConn) (err error) {
	id, others := t.find(&s, service, c.Login.Instance)
	if id == 0 {
		t.creating.Lock()
		defer t.creating.Unlock()
		id, others = t.find(&s, service, c.Login.Instance)
	}
	if id == 0 && others >= MaxPerPerson {
		return session.Refuse(session.ReasonTooMany,
			fmt.Errorf("this user has processes from %d sessions on this host; see: curfew processes", others))
	}

	// The Keeper uses the owner only for a new login.
	l := &login{service: service, host: c.Login.Instance, person: s.Identity, session: s}
	l.owner = t.ownerNow(owner{Service: c.Service, Began: t.Clock.Boot(), Spared: s.Created}, &s, true)
	record := reaper.Record{Login: id, Deadline: t.deadlineOf(&l.owner)}
	switch record.Owner, err = l.owner.encode(); {
	case err != nil:
	case l.host != "":
		l.id, err = t.Ledger.claim(c, record)
	default:
		l.id, err = t.Keeper.Claim(context.Background(), service, upstream, record)
	}
	if err != nil {
		return fmt.Errorf("track the login's processes: %w", err)
	}

	if l.id != id {
		l.status.Owner = record.Owner
		l.status.Deadline = record.Deadline
		l.open.Store(&s.ID)
		t.add(l, id)
	}
	return nil
}

// find returns the login that a new connection can join, or zero, and the number of the person's other logins on
// that host.
func (t *Tracker) find(s *session.Session, service, host string) (id uint64, others int) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, l := range t.logins {
		open := l.open.Load()
		switch {
		case open == nil || l.host != host || !samePerson(&l.person, &s.Identity):
		case *open == s.ID && l.service == service:
			id = l.id
		case !l.isEmpty: // the Keeper limits those
			others++
		}
	}
	return id, others
}

// add adds a new login. Replaced is the one that the Keeper has not let its connection join, or zero.
func (t *Tracker) add(l *login, replaced uint64) {
	t.mu.Lock()
	if old := t.logins[replaced]; old != nil {
		old.open.Store(nil)
	}
	if t.logins[l.id] == nil { // a refresh can have been faster
		l.added = t.Clock.Boot()
		t.logins[l.id] = l
	}
	t.isEmpty.Store(false)
	t.mu.Unlock()

	t.Wake() // the session may have ended meanwhile
}

// Wake makes Run review the logins at once. Call it when a session has ended or was extended. It does not block.
func (t *Tracker) Wake() {
	if t.isEmpty.Load() {
		return
	}

	wait.Wake(t.wake)
}

// all returns the logins, in no order.
func (t *Tracker) all() []*login {
	t.mu.Lock()
	defer t.mu.Unlock()

	return slices.Collect(maps.Values(t.logins))
}

// refreshLocked reads the records. It needs Tracker.reviewing.
func (t *Tracker) refreshLocked(ctx context.Context, withRunning bool) error {
	began := t.Clock.Boot()
	list, err := t.list(ctx, reaper.ListOptions{Running: withRunning})
	if err != nil {
		return err
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	listed := make(map[uint64]bool, len(list))
	for _, status := range list {
		listed[status.ID] = true
		l := t.logins[status.ID]
		if l == nil { // from another proxy process
			o := decodeOwner(&status.Login)
			l = &login{id: status.ID, service: status.Service, host: status.instance, person: o.Session.Identity, owner: o,
				session: o.Session}
			l.session.Until = o.Until
			l.open.Store(&o.Session.ID)
			t.logins[l.id] = l
		}

		l.status = status
		l.isEmpty = status.Empty
		if status.Outcome == nil && status.Ended == 0 { // in an upgrade, the Keeper forgets the ends that it has only begun
			l.cause = nil
			l.killed = false
		}
		if l.isEnding() {
			l.open.Store(nil)
		}
	}

	maps.DeleteFunc(t.logins, func(id uint64, l *login) bool { return !listed[id] && l.added < began })
	t.isEmpty.Store(len(t.logins) == 0)
	return nil
}

func (l *login) isEnding() bool {
	return l.cause != nil || l.status.Outcome != nil || l.status.Ended != 0
}

// Run ends logins when the rules say so, until ctx is done.
func (t *Tracker) Run(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()

	t.loadUntracked() // again, now that an old process has handed over

	var refreshAt session.Instant
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.wake:
		case <-timer.C:
		}

		err := t.step(ctx, &refreshAt)
		if ctx.Err() != nil {
			return nil
		}
		if !t.tracksHere() { // a reload can have taken the Keeper away during the step
			err = nil
		}
		t.noteResult(err)

		if err == nil && t.isEmpty.Load() {
			timer.Reset(refreshEvery)
		} else {
			timer.Reset(reviewEvery)
		}
	}
}

// noteResult logs each error once.
func (t *Tracker) noteResult(err error) {
	if err == nil {
		t.failure.Store(nil)
		return
	}

	if last := t.failure.Swap(new(err.Error())); last == nil || *last != err.Error() {
		t.Log.Error("processes of terminated SSH logins may still be running", "error", err)
	}
}

// Problems returns what an operator should correct.
func (t *Tracker) Problems() (list []api.Problem) {
	const about = "processes"
	if failure := t.failure.Load(); failure != nil {
		list = append(list, api.Problem{About: about, Text: "they may keep running after their login is terminated: " +
			*failure,
			Hint: "see the agent's log: " + phrase.AgentLog})
	}
	if damage := t.Ledger.damage(); damage != "" {
		list = append(list, api.Problem{About: about, Text: "kills may miss them on a connector's host: " + damage,
			Hint: "look for leftover jobs on those hosts, then delete the file"})
	}
	if n := t.survivors.Load(); n > 0 {
		list = append(list, api.Problem{About: about, Text: fmt.Sprintf("%d still exist after SIGKILL", n),
			Hint: "they're usually blocked on a disk or network file system; see: curfew processes"})
	}
	return list
}

// step reviews the logins. First it refreshes them if that is due, and sets the time of the next refresh.
func (t *Tracker) step(ctx context.Context, refreshAt *session.Instant) error {
	t.reviewing.Lock()
	defer t.reviewing.Unlock()

	now := t.Clock.Boot()
	if t.isStale.Swap(false) || now >= *refreshAt {
		if err := t.refreshLocked(ctx, false); err != nil {
			return err
		}
		*refreshAt = now.Add(refreshEvery)
	}

	changed, err := t.reviewLocked(ctx, nil)
	if err == nil {
		err = t.storeLocked(ctx, changed)
	}
	isPending, recordErr := t.recordLocked(ctx)
	if isPending {
		*refreshAt = min(*refreshAt, now.Add(reviewEvery/2))
	}
	return cmp.Or(err, recordErr)
}

// Owner returns the session and the service of a login. The session is nil if this agent has no such login.
func (t *Tracker) Owner(ctx context.Context, id uint64) (s *session.Session, service string) {
	t.reviewing.Lock()
	defer t.reviewing.Unlock()

	_ = t.refreshLocked(ctx, false) // the copy is nearly as good
	for _, l := range t.all() {
		if l.id == id {
			return new(l.session), l.owner.Service
		}
	}
	return nil, ""
}
