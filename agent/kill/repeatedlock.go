// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
)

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
func (x *Executor) lockFor(req api.KillRequest, end session.End) (l *session.Lock, isNew bool, raised func(), err error) {
	pending := &x.pendingLocks
	pending.mu.Lock()
	defer pending.mu.Unlock()

	locks := append(x.Table.Locks(), pending.locks...)
	l, err = x.newLock(req, end, locks)
	if err != nil {
		return nil, false, nil, err
	}

	isFirst := func(old session.Lock) bool { return repeats(l, &old) && !x.mayBeLifted(&old, end.At) }
	if i := slices.IndexFunc(locks, isFirst); i >= 0 {
		l.ID = locks[i].ID
		l.End = locks[i].End
		return l, false, func() {}, nil
	}
	if !hasRoom(locks) {
		return nil, false, nil, errTooManyLocks
	}

	pending.locks = append(pending.locks, *l)
	return l, true, func() { pending.remove(l.ID) }, nil
}

// mayBeLifted reports whether an unreachable node knows a lock, and may have lifted it by now. A kill can succeed without
// that node, whose unlock would later undo a request that reuses the lock's ID. A brand-new lock doesn't count, because
// a node's failure is the usual reason for a prompt retry.
func (x *Executor) mayBeLifted(l *session.Lock, now time.Time) bool {
	leftSince := func(m roster.Member) bool { return !m.MayAnswer() && m.Since.After(l.End.At) }
	return now.Sub(l.End.At) >= session.RetryWindow && slices.ContainsFunc(x.Fanout.Members.All(), leftSince)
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
