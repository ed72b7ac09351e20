// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
	"github.com/curfew-proxy/curfew/internal/session"
)

// An inactive user has one lock for each name. The first one also holds the subjects, and each holds the people who
// were found with its name. The IDs of the locks begin with a hash of the user's ID, so every node finds them, also
// without the record.

// maxLockLoad limits the names and subjects in the locks of one client: see session.Table.LocksOf.
const maxLockLoad = 100_000

var errManyLocks = fmt.Errorf("the client's locks cover %d names and subjects; "+
	"use `curfew unlock LOCK` for users who have left, which frees up space after 30 days", maxLockLoad)

func ownerOf(k directory.Key) string {
	sum := sha256.Sum256([]byte(k.ID))
	return k.Client + "." + strings.ToLower(base32.StdEncoding.EncodeToString(sum[:10]))
}

func newLockID(owner string) string { return owner + "." + strings.ToLower(rand.Text()[:8]) }

// locksOf returns the locks in force that the client has made for a user.
func (p *Provisioner) locksOf(k directory.Key) []session.Lock {
	if p.cfg.Table == nil {
		return nil
	}
	locks, _ := p.cfg.Table.LocksOf(ownerOf(k))
	return locks
}

// addLocks adds the locks on all targets of a user to an order. It also adds those that are in force, so that all nodes
// have to confirm them: the client may repeat a request that was not confirmed.
func (p *Provisioner) addLocks(ctx context.Context, o *kill.Request, r *directory.Record, t targets) error {
	if p.cfg.Table == nil {
		return nil
	}
	locks, load := p.cfg.Table.LocksOf(ownerOf(r.Key))
	locks, all := p.notLiftedElsewhere(ctx, locks)
	var changed []session.Lock
	for _, want := range p.wantedLocks(r, t, len(locks) == 0) {
		i := slices.IndexFunc(locks, func(l session.Lock) bool {
			return strings.EqualFold(l.Name, want.Name) && l.Issuer == want.Issuer
		})
		if i >= 0 {
			want.Users = slices.DeleteFunc(want.Users, func(u session.Identity) bool { return holds(&locks[i], u) })
		}
		switch {
		case i >= 0 && len(want.Users) == 0:
		case load >= maxLockLoad:
			all = errors.Join(all, errManyLocks)
		case i >= 0:
			locks[i].Users = append(locks[i].Users, want.Users...)
			changed = append(changed, locks[i])
		default:
			want.ID, want.End = newLockID(ownerOf(r.Key)), p.endFor(session.ReasonLocked, o.End.Message)
			locks, changed = append(locks, want), append(changed, want)
		}
	}

	o.Locks = locks
	o.NewLocks = changed
	return all
}

func holds(l *session.Lock, u session.Identity) bool {
	return slices.ContainsFunc(l.Users, func(o session.Identity) bool {
		return o.Issuer == u.Issuer && o.Subject == u.Subject
	})
}

// wantedLocks returns the locks for targets, without ID and End. With warn, it logs if it knows none of the people.
func (p *Provisioner) wantedLocks(r *directory.Record, t targets, warn bool) []session.Lock {
	people := p.people(t)
	if warn && len(people) == 0 {
		p.Log.Warn("no session in the last 30 days matches a deactivated user", "subject", label(r),
			"hint", "if the user has signed in, check user_name and external_id")
	}
	locks := make([]session.Lock, max(len(t.names), 1))
	for n, name := range t.names {
		locks[n].Name, locks[n].Issuer = name, p.Issuer
		locks[n].Spare(t.spared[name])
	}
	for _, i := range slices.Concat(people, p.createdFor(t)) {
		n := max(slices.IndexFunc(t.names, i.HasName), 0)
		locks[n].Users = append(locks[n].Users, i)
	}
	for _, subject := range t.subjects {
		if u := (session.Identity{Issuer: p.Issuer, Subject: subject}); !holds(&locks[0], u) {
			locks[0].Users = append(locks[0].Users, u)
		}
	}
	return locks
}

// createdFor returns the identities of the sessions that administrators created in the name of targets. The
// deactivation ends these sessions, but only a lock also reaches their processes.
func (p *Provisioner) createdFor(t targets) (list []session.Identity) {
	for _, who := range p.matches(t) {
		found, _ := p.resolve(session.Match{Issuer: session.MethodControl, Name: who.Name + who.Subject})
		for _, i := range found {
			if !slices.ContainsFunc(list, func(o session.Identity) bool { return o.Subject == i.Subject }) {
				list = append(list, i)
			}
		}
	}
	return list
}

// notLiftedElsewhere leaves out the locks that another node has lifted. Such an unlock is on its way, and would undo a
// deactivation that relies on the lock.
func (p *Provisioner) notLiftedElsewhere(ctx context.Context, locks []session.Lock) ([]session.Lock, error) {
	if len(locks) == 0 {
		return nil, nil
	}
	var q question
	for _, l := range locks {
		q.Lifted = append(q.Lifted, l.ID)
	}
	answers, err := directory.AskReachable[answer](ctx, p.cfg.Directory.Fanout, q)
	return slices.DeleteFunc(locks, func(l session.Lock) bool {
		return p.cfg.Table.Lifted(l.ID) ||
			slices.ContainsFunc(answers, func(a answer) bool { return slices.Contains(a.Lifted, l.ID) })
	}), err
}

// unlock lifts locks. It waits for the other nodes, so that the user can sign in at each, but does not need them.
func (p *Provisioner) unlock(ctx context.Context, locks []session.Lock, why string) error {
	return p.Orders.Do(ctx, kill.Request{Lift: locks, End: p.endFor("unlocked", why)}).Err
}

// releaseNames takes the targets of a user who becomes active out of the client's locks on users who have given them
// up, or were deleted. A name lets nobody in: the people who were found with it stay locked out, and a name counts only
// if the user was created with it.
func (p *Provisioner) releaseNames(ctx context.Context, r *directory.Record) error {
	first, _ := recordIn(r.Key)
	t, created := p.currentTargets(r), p.currentTargets(&first)
	t.names = slices.DeleteFunc(t.names, func(v string) bool {
		return !created.hasName(v) || p.takenByOther(r, meansName, v)
	})
	t.subjects = slices.DeleteFunc(t.subjects, func(v string) bool { return p.takenByOther(r, meansSubject, v) })
	for _, l := range p.othersLocksOn(r, t) {
		rest := l
		rest.ID = newLockID(l.Owner())
		rest.Users = slices.DeleteFunc(slices.Clone(l.Users), func(u session.Identity) bool {
			return slices.Contains(t.subjects, u.Subject)
		})
		if t.hasName(l.Name) {
			rest.Name = ""
		}
		if rest.Name == l.Name && len(rest.Users) == len(l.Users) {
			continue
		}
		if rest.Name != "" || len(rest.Users) > 0 {
			locks := []session.Lock{rest}
			o := kill.Request{Kind: kill.Deactivation, Locks: locks, NewLocks: locks,
				End: p.endFor(session.ReasonLocked, rest.End.Message)}
			if err := p.Orders.Do(ctx, o).Err; err != nil {
				return err
			}
			p.Log.Warn("a new user has the same name as a locked user, who stays locked out", "subject", label(r),
				"hint", "if they are the same user, run: curfew unlock "+rest.ID)
		}
		if err := p.unlock(ctx, []session.Lock{l}, "another user now has this name"); err != nil {
			return err
		}
	}
	return nil
}

// othersLocksOn returns the client's locks for other users than r, if one of a user's locks applies to a target.
func (p *Provisioner) othersLocksOn(r *directory.Record, t targets) (list []session.Lock) {
	if p.cfg.Table == nil {
		return nil
	}
	var owners []string
	for _, value := range slices.Concat(t.names, t.subjects) { // a subject is also a name
		user := session.Identity{Issuer: p.Issuer, Subject: value}
		owners = append(owners, p.cfg.Table.LockOwners(user)...)
	}
	slices.Sort(owners)
	for _, owner := range slices.Compact(owners) {
		if strings.HasPrefix(owner, p.Name+".") && owner != ownerOf(r.Key) {
			locks, _ := p.cfg.Table.LocksOf(owner)
			list = append(list, locks...)
		}
	}
	return list
}
