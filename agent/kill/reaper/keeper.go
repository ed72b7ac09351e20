// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// deadlineGrace leaves a deadline to the proxy process, which also knows of an extension in the last moment.
	deadlineGrace = 2 * time.Second
	// collectEvery is how often the Keeper deletes what is no longer needed.
	collectEvery = 10 * time.Second
	// keepOutcome is how long the record of an ended login stays, for the reports of the proxy process.
	keepOutcome = time.Minute
	// keepLost takes its place if the kernel has lost a mark.
	keepLost = time.Hour
)

// Service is a service with the setting "processes".
type Service struct {
	Upstream    string
	SpareShared bool
}

// Keeper keeps the logins of one agent. It is safe for concurrent use.
type Keeper struct {
	kernel   Kernel
	reaper   *Reaper
	now      func() session.Instant
	log      *slog.Logger
	services atomic.Pointer[map[string]Service] // by name
	wake     chan struct{}                      // has room for one: there is a new end or deadline
	lists    chan struct{}                      // has an element for each list that is being made or sent

	mu         sync.Mutex // orders claims and deletions
	deadlines  map[uint64]session.Instant
	emptySince map[uint64]session.Instant // see Status.Empty

	closed map[uint64]bool // the claims whose sockets were gone at the last collection; only for Run
}

// NewKeeper returns a Keeper without services. Now reads CLOCK_BOOTTIME.
func NewKeeper(kernel Kernel, now func() session.Instant, log *slog.Logger) *Keeper {
	k := &Keeper{
		kernel: kernel, reaper: New(kernel, now), now: now, log: log,
		wake: make(chan struct{}, 1), lists: make(chan struct{}, listsAtOnce), deadlines: map[uint64]session.Instant{},
	}
	k.reaper.SparesShared = func(l *procmark.Login) bool { return (*k.services.Load())[l.Service].SpareShared }
	k.Use(nil)
	return k
}

// Use sets the services for which the Keeper takes claims, by their names.
func (k *Keeper) Use(services map[string]Service) { k.services.Store(&services) }

// Abandon deletes the logins of some services, and so leaves their processes alone.
func (k *Keeper) Abandon(services []string) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	logins, err := k.kernel.Logins()
	for _, l := range logins {
		if slices.Contains(services, l.Service) {
			err = errors.Join(err, k.deleteLocked(l.ID))
		}
	}
	return err
}

func (k *Keeper) deleteLocked(login uint64) error {
	delete(k.deadlines, login)
	return k.reaper.Delete(login)
}

// claim ties the other end of the connection fd to a login, and returns that. It makes a new login unless the request
// names one of the same service that goes on.
func (k *Keeper) claim(fd int, r request) (uint64, error) {
	service, isTracked := (*k.services.Load())[r.service]
	if !isTracked {
		return 0, fmt.Errorf("service %q doesn't have the processes setting", r.service)
	}
	peer, err := PeerOf(fd, service.Upstream)
	if err != nil {
		return 0, err
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	login, found, err := k.kernel.Login(r.login)
	if err != nil {
		return 0, err
	}
	_, isEnding := k.reaper.Outcome(login.ID)
	if found && login.Service == r.service && login.Ended == 0 && !isEnding {
		delete(k.emptySince, login.ID)
		return login.ID, k.kernel.Claim(procmark.Claim{Login: login.ID, Socket: peer})
	}

	id := peer.Cookie // unique until the next boot
	if err := k.kernel.Claim(procmark.Claim{Login: id, Socket: peer}); err != nil {
		return 0, err
	}
	return id, k.putLocked(id, r.service, r)
}

// update replaces the owner and the deadline of a login, if that still exists.
func (k *Keeper) update(r request) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	login, found, err := k.kernel.Login(r.login)
	if !found {
		return err
	}
	return k.putLocked(login.ID, login.Service, r)
}

func (k *Keeper) putLocked(login uint64, service string, r request) error {
	if err := k.kernel.Put(login, service, r.owner); err != nil {
		return err
	}

	if r.deadline == 0 {
		delete(k.deadlines, login)
	} else {
		k.deadlines[login] = r.deadline
		k.wakeUp()
	}
	return nil
}

// end begins the end of logins. Run goes on with it.
func (k *Keeper) end(logins []uint64, gently bool) (err error) {
	for _, login := range logins {
		if failure := k.reaper.Begin(login, gently); failure != nil {
			err = failure
		}
	}
	k.wakeUp()
	return err
}

// await is Reaper.Wait, also for the logins that "curfew kill --local" has ended since the last collection.
func (k *Keeper) await(ctx context.Context, logins []uint64) {
	for _, id := range logins {
		if login, _, _ := k.kernel.Login(id); login.Ended != 0 {
			_ = k.reaper.Begin(id, false) // the caller sees a login without an outcome
		}
	}

	k.reaper.Wait(ctx, logins)
	k.wakeUp() // Run goes on with what is left
}

func (k *Keeper) wakeUp() { wait.Wake(k.wake) }

// list returns all logins.
func (k *Keeper) list(withRunning bool) ([]Status, error) {
	all, err := k.reaper.List(withRunning)

	k.mu.Lock()
	defer k.mu.Unlock()

	for i := range all {
		all[i].Deadline = k.deadlines[all[i].ID]
		all[i].Empty = k.emptySince[all[i].ID] != 0
	}
	return all, err
}

// Run ends logins and deletes old records, until ctx is done.
func (k *Keeper) Run(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()

	var collectAt session.Instant
	for {
		select {
		case <-ctx.Done():
			return k.reaper.Close()
		case <-k.wake:
		case <-timer.C:
		}

		if k.now() >= collectAt {
			if err := k.collect(); err != nil {
				k.log.Error("old records of SSH logins not deleted", "error", err)
			}
			collectAt = k.now().Add(collectEvery)
		}

		next := session.Earliest(collectAt, k.applyDeadlines())
		if pause := k.reaper.Step(); pause > 0 {
			next = min(next, k.now().Add(pause))
		}
		timer.Reset(next.Sub(k.now()))
	}
}

// applyDeadlines ends the logins whose deadline the proxy process has missed. It returns when to call it again, or zero.
func (k *Keeper) applyDeadlines() (next session.Instant) {
	k.mu.Lock()
	defer k.mu.Unlock()

	now := k.now()
	for login, deadline := range k.deadlines {
		if deadline > now.Add(-deadlineGrace) {
			next = session.Earliest(next, min(deadline, now.Add(collectEvery)).Add(deadlineGrace))
			continue
		}

		delete(k.deadlines, login)
		if _, begun := k.reaper.Outcome(login); begun {
			continue
		}
		if err := k.reaper.Begin(login, true); err != nil {
			k.log.Error("processes not killed at their deadline", "login", login, "error", err)
		}
	}
	return next
}
