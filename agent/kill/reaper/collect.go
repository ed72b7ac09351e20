// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
)

// maxEmpty limits the logins that stay without claims and processes. The oldest go first.
const maxEmpty = 1024

// collect deletes the claims of closed sockets, and the logins without claims and processes. It also goes on with ends
// that another process has begun: "curfew kill --local", or the agent before a restart.
func (k *Keeper) collect() error {
	if err := k.releaseClosed(); err != nil {
		return err
	}

	logins, err := k.kernel.Logins()
	if err != nil || len(logins) == 0 {
		return err
	}
	processes, err := k.kernel.Survey()
	if err != nil {
		return err
	}
	marked, unmarked := sortByOwner(processes, logins)

	k.mu.Lock()
	defer k.mu.Unlock()

	claims, err := k.kernel.Claims()
	if err != nil {
		return err
	}
	claimed := map[uint64]bool{}
	for _, c := range claims {
		claimed[c.Login] = true
	}

	var empty []uint64
	hasUnmarked := func(uid uint32) bool { return len(unmarked[uid]) > 0 }
	for _, l := range logins {
		_, begun := k.reaper.Outcome(l.ID)
		switch {
		case l.Ended != 0 && !begun:
			err = errors.Join(err, k.reaper.Begin(l.ID, false))
		case claimed[l.ID] || len(marked[l.ID]) > 0 || !k.isObsolete(l):
		case l.Lost == 0 && (slices.ContainsFunc(l.Accounts, hasUnmarked) || k.isNewWithoutMarksLocked(&l)):
			empty = append(empty, l.ID) // its work may go on without a mark, and a later kill must say so
		default:
			err = errors.Join(err, k.deleteLocked(l.ID))
		}
	}
	return errors.Join(err, k.keepEmptyLocked(empty))
}

// isNewWithoutMarksLocked reports whether a login has got no mark, and its connections closed less than a day ago. Its
// work may run where nothing is counted, as behind a forwarder. But it may also have been a mere probe of the port.
func (k *Keeper) isNewWithoutMarksLocked(l *procmark.Login) bool {
	since := cmp.Or(k.emptySince[l.ID], k.now())
	return l.Forks == 0 && l.Ended == 0 && k.now().Sub(since) < 24*time.Hour
}

// keepEmptyLocked notes which logins are empty, and deletes those beyond the limit.
func (k *Keeper) keepEmptyLocked(logins []uint64) (err error) {
	since := make(map[uint64]session.Instant, len(logins))
	for _, login := range logins {
		since[login] = cmp.Or(k.emptySince[login], k.now())
	}
	k.emptySince = since

	slices.SortFunc(logins, func(a, b uint64) int { return cmp.Or(cmp.Compare(since[a], since[b]), cmp.Compare(a, b)) })
	for _, login := range logins[:max(len(logins)-maxEmpty, 0)] {
		err = errors.Join(err, k.deleteLocked(login))
	}
	return err
}

// isObsolete is for a login as it was before a pass that has found none of its processes.
func (k *Keeper) isObsolete(before procmark.Login) bool {
	outcome, begun := k.reaper.Outcome(before.ID) // first, so that the record is at least as recent as the outcome
	l, _, err := k.kernel.Login(before.ID)
	if err != nil || l.Forks != before.Forks { // the pass may have missed a process
		return false
	}

	switch {
	case !begun:
		return l.Lost == 0 // otherwise the next kill must say so
	case outcome.Done == 0:
		return false
	case l.Lost > 0:
		return k.now().Sub(l.Ended) >= keepLost
	}
	return k.now().Sub(outcome.Done) >= keepOutcome
}

// releaseClosed deletes the claims whose sockets were gone at the last collection already. sshd can fork for a moment
// after the end of a connection.
func (k *Keeper) releaseClosed() error {
	claims, err := k.kernel.Claims()
	if err != nil {
		return err
	}

	closed := map[uint64]bool{}
	for _, c := range claims {
		switch {
		case k.closed[c.Socket.Cookie]:
			err = errors.Join(err, k.kernel.Release(c.Socket.Cookie))
		case !isOpen(c.Socket):
			closed[c.Socket.Cookie] = true
		}
	}
	k.closed = closed
	return err
}
