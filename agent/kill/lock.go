// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// newLock returns the lock that a kill asks for. Locks are those in force.
func (x *Executor) newLock(req api.KillRequest, end session.End, locks []session.Lock) (*session.Lock, error) {
	l := &session.Lock{ID: newLockID(), Name: req.Subject, Group: req.Group, End: end,
		For: req.LockFor.Duration()}
	if req.Session != "" {
		s, _, err := x.Table.Get(req.Session)
		if err != nil || s.Identity.Subject == "" {
			return nil, &api.Error{Code: api.CodeNotFound, Message: "this node has no record of that session's user",
				Hint: "lock the user by name: curfew lock --subject NAME --reason TEXT"}
		}
		l.Users = []session.Identity{s.Identity}
	}
	if l.Name != "" {
		x.resolveLock(l, locks)
	}
	return l, nil
}

// newLockID returns 60 random bits.
func newLockID() string { return session.NewID().String()[:12] }

// addRequestedLock adds the lock that a kill asks for to the run. The caller must call raised when the table has it.
//
// If the caller's quota is full, the run becomes a plain kill of everyone whom the lock would have kept out.
func (r *run) addRequestedLock() (raised func(), err error) {
	r.End.Reason = session.ReasonLocked
	lock, isNew, raised, err := r.lockFor()
	if errors.Is(err, errQuotaFull) {
		r.End.Reason = session.ReasonKilled
		r.notLocked = fmt.Sprintf("%s already has %d locks", r.End.By, session.MaxLocks)
		r.Params = r.forWholeUser(r.Params)
		r.Params.Lock = false
		r.Params.LockFor = 0
		return func() {}, nil
	}
	if err != nil {
		return nil, err
	}

	r.Request.Locks = []session.Lock{*lock}
	if isNew {
		r.NewLocks = r.Request.Locks
	}
	return raised, nil
}

// forWholeUser replaces the session in a request for a lock with its user, because the lock ends all of their sessions.
func (x *Executor) forWholeUser(req api.KillRequest) api.KillRequest {
	s, _, err := x.Table.Get(req.Session)
	if err == nil && req.Session != "" && req.Lock {
		req.Session = ""
		req.Issuer = s.Identity.Issuer
		req.Subject = s.Identity.Subject
	}
	return req
}

// resolveLock adds the people whom the name of a lock means.
func (x *Executor) resolveLock(l *session.Lock, others []session.Lock) {
	users, spared := x.Table.Resolve(session.Match{Name: l.Name})
	l.Users = x.withPrograms(users, api.KillRequest{Subject: l.Name})
	l.Spare(spared)
	for _, other := range others { // it may have met a user who never had a session
		for _, u := range other.Users {
			same := func(i session.Identity) bool { return u.Issuer == i.Issuer && u.Subject == i.Subject }
			if other.Name == l.Name && !slices.ContainsFunc(l.Users, same) && !slices.ContainsFunc(spared, same) {
				l.Users = append(l.Users, u)
			}
		}
	}
}

// Locks returns the locks in force, oldest first.
func (x *Executor) Locks() []api.Lock {
	locks := x.Table.Locks()
	if len(locks) == 0 {
		return nil
	}
	list := make([]api.Lock, len(locks))
	for n, l := range locks {
		for j, i := range l.Users {
			if named, _ := x.Table.Resolve(session.Match{Issuer: i.Issuer, Subject: i.Subject}); len(named) > 0 {
				l.Users[j] = named[0]
			}
		}
		list[n] = describeLock(&l)
	}
	return list
}

func describeLocks(locks []session.Lock) (list []api.Lock) {
	for i := range locks {
		list = append(list, describeLock(&locks[i]))
	}
	return list
}

func describeLock(l *session.Lock) api.Lock {
	d := api.Lock{ID: l.ID, Subject: l.Name, Group: l.Group, By: l.End.By, Reason: l.End.Message, Created: l.End.At}
	if l.For != 0 {
		d.Expires = l.End.At.Add(l.For)
	}
	for _, i := range l.Users {
		d.Users = append(d.Users, api.LockedUser{Issuer: i.Issuer, Subject: i.Subject, UserName: i.UserName, Email: i.Email})
	}
	return d
}

// Unlock lifts the matching locks that this node knows, and waits until the other nodes have stored that. It needs no
// other node to take effect here.
func (x *Executor) Unlock(ctx context.Context, req api.UnlockRequest, by api.Caller) (res api.UnlockResult, err error) {
	locks := x.Locks()
	if res.Lifted = selectLocks(locks, req); len(res.Lifted) == 0 {
		return res, noLock(locks, req)
	}

	o := Request{By: by, Params: api.KillRequest{Timeout: req.Timeout},
		End: session.End{By: by.Name, Message: req.Reason, At: x.Clock.Wall()}}
	lifted := (&run{Executor: x, Request: o, began: x.Clock.Boot()}).lift(ctx, res.Lifted)

	res.Nodes = lifted.Nodes
	res.Unrecorded = lifted.Unrecorded
	res.Verdict = new(res.Judged())
	res.Remaining = slices.DeleteFunc(x.Locks(), func(l api.Lock) bool { return !overlaps(&l, res.Lifted) })
	if lifted.Err != nil {
		return res, &api.Error{Code: api.CodeInternal, Hint: api.HintUnstored, Cause: lifted.Err,
			Message: "the locks were lifted, but a restart could restore them: not stored on this node: " +
				lifted.Unstored + whoStored(res.Nodes)}
	}
	return res, nil
}

// lift lifts locks, and waits until the other nodes have stored that.
func (r *run) lift(ctx context.Context, locks []api.Lock) Result {
	r.End.Reason = unlocked
	var unlocks []session.Cutoff
	for _, l := range locks {
		unlocks = append(unlocks, (&session.Lock{ID: l.ID}).Unlock(r.Table.Origin(), r.began, r.End))
	}
	r.spread(ctx, unlocks...)

	for _, l := range locks {
		if err := r.Recorder.LockOrdered(api.AuditUnlock, l, r.result, r.By, r.End.Message); err != nil {
			r.result.Unrecorded = err.Error()
		}
	}
	return Result{KillResult: r.result, Err: r.storeErr}
}

// unlocked is the reason in the cutoff of an unlock. No session ends with it.
const unlocked session.Reason = "unlocked"

// selectLocks returns the locks that a request lifts. People can give themselves the name of another user. So the user
// names and addresses of locked users count only if no lock has that name, and if they lead to one user.
func selectLocks(locks []api.Lock, req api.UnlockRequest) []api.Lock {
	filter := func(keep func(l api.Lock) bool) []api.Lock {
		return slices.DeleteFunc(slices.Clone(locks), func(l api.Lock) bool { return !keep(l) })
	}
	if req.Subject == "" {
		return filter(func(l api.Lock) bool { return l.ID == strings.ToLower(req.ID) || l.Group != "" && l.Group == req.Group })
	}
	direct := filter(func(l api.Lock) bool {
		holds := func(subject string) bool {
			return slices.ContainsFunc(l.Users, func(u api.LockedUser) bool { return u.Subject == subject })
		}
		return holds(req.Subject) || strings.EqualFold(l.Subject, req.Subject) && !holds(l.Subject) // case counts in subjects
	})
	named := map[api.LockedUser]bool{}
	for _, l := range locks {
		for _, u := range l.Users {
			if strings.EqualFold(u.UserName, req.Subject) || strings.EqualFold(u.Email, req.Subject) { // spaces count
				named[u] = true
			}
		}
	}
	if len(direct) > 0 || len(named) != 1 {
		return direct
	}
	return filter(func(l api.Lock) bool {
		return slices.ContainsFunc(l.Users, func(u api.LockedUser) bool { return named[u] })
	})
}

// overlaps reports whether a lock may apply to somebody whom one of the others has kept out.
func overlaps(l *api.Lock, others []api.Lock) bool {
	return slices.ContainsFunc(others, func(o api.Lock) bool {
		sameName := l.Subject != "" && l.Subject == o.Subject // which may not belong to any user yet
		return sameName || l.Group != "" && (o.Group == "" || o.Group == l.Group) ||
			slices.ContainsFunc(o.Users, func(u api.LockedUser) bool { return slices.Contains(l.Users, u) })
	})
}

func noLock(locks []api.Lock, req api.UnlockRequest) error {
	e := &api.Error{Code: api.CodeNotFound, Message: "no such lock on this node", Hint: "list them with: curfew locks"}
	var names []candidate
	for _, l := range locks {
		if req.Group != "" && l.Group != "" {
			names = append(names, candidate{l.Group, l.Group})
		} else if req.Subject != "" && l.Group == "" {
			names = append(names, candidate{l.Target(), l.Target()})
		}
	}
	if near := nearest(req.Subject+req.Group, names); len(near) > 0 {
		e.Hint = "did you mean: " + strings.Join(near, ", ")
	}
	return e
}
