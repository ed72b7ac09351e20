// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
)

var errQuotaFull = errors.New("the caller's quota of locks is full")

// pendingLocks has the locks that kills are about to raise, so that a concurrent retry finds them before the table
// does. The zero value is ready.
type pendingLocks struct {
	mu    sync.Mutex
	locks []session.Lock
}

// lockFor returns the lock that a kill asks for. If the kill repeats an earlier one, the lock has that one's ID and
// time, and isNew is false. The caller must call raised when the table has the lock.
//
// IDs stay random. If they came from the request, an earlier unlock would lift a later lock.
func (r *run) lockFor() (l *session.Lock, isNew bool, raised func(), err error) {
	pending := &r.pendingLocks
	pending.mu.Lock()
	defer pending.mu.Unlock()

	locks := append(r.Table.Locks(), pending.locks...)
	l, err = r.newLock(r.Params, r.End, locks)
	if err != nil {
		return nil, false, nil, err
	}

	isFirst := func(old session.Lock) bool { return repeats(l, &old) && !r.mayBeLifted(&old) }
	if i := slices.IndexFunc(locks, isFirst); i >= 0 {
		l.ID = locks[i].ID
		l.End = locks[i].End
		return l, false, func() {}, nil
	}

	// A retry that replaces its own lock needs no further room.
	isReplacement := len(r.Request.Locks) > 0
	if !isReplacement && !session.HasRoomForLock(locks, r.End.By) {
		return nil, false, nil, errQuotaFull
	}

	pending.locks = append(pending.locks, *l)
	return l, true, func() { pending.remove(l.ID) }, nil
}

// mayBeLifted reports whether a lock's ID is unsafe to reuse. Either a node said that it lifted the lock, or a node that
// knows the lock is unreachable and could bring an unlock when it returns. Unreachable nodes don't count in the lock's
// first minute, because a node's failure is the usual reason for a prompt retry.
func (r *run) mayBeLifted(l *session.Lock) bool {
	if slices.Contains(r.liftedLocks, l.ID) {
		return true
	}

	leftSince := func(m roster.Member) bool { return !m.MayAnswer() && m.Since.After(l.End.At) }
	return r.End.At.Sub(l.End.At) >= session.RetryWindow && slices.ContainsFunc(r.Fanout.Members.All(), leftSince)
}

// reusedLock returns the ID of the earlier lock that a kill repeats, or "".
func (r *run) reusedLock() string {
	if len(r.Request.Locks) == 0 || !r.Params.Lock || len(r.NewLocks) > 0 {
		return ""
	}
	return r.Request.Locks[0].ID
}

// replaceLiftedLock runs a retry again with another lock if its proof showed that the earlier one can't be relied on.
// This node may not have known of the unlock, or of a node's failure, when the retry began.
func (r *run) replaceLiftedLock(ctx context.Context, statements answers) {
	for r.reusedLock() != "" && r.mayBeLifted(&r.Request.Locks[0]) {
		if err := r.end(); err != nil {
			r.proofErr = errors.Join(r.proofErr, err)
			return
		}
		r.prove(ctx, statements)
	}
}

func (p *pendingLocks) remove(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.locks = slices.DeleteFunc(p.locks, func(l session.Lock) bool { return l.ID == id })
}

// repeats reports whether a new lock is a retry of an older one.
func repeats(l, old *session.Lock) bool {
	sameTarget := l.Name == old.Name && l.Group == old.Group
	if l.Name == "" && l.Group == "" { // the user of a session
		sameTarget = sameTarget && len(old.Users) == 1 && personOf(&old.Users[0]) == personOf(&l.Users[0])
	}
	return sameTarget && l.For == old.For && l.End.Repeats(old.End, l.For)
}
