// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
	"github.com/curfew-proxy/curfew/internal/session"
)

var errNoTarget = badRequest("invalidValue",
	"neither userName nor externalId identifies the user; see user_name and external_id in the agent's configuration")

// isActive reports whether a user may sign in, as far as this client decides. In doubt the lock wins.
func (p *Provisioner) isActive(r *directory.Record) bool {
	return !r.Inactive && len(p.locksOf(r.Key)) == 0
}

func (p *Provisioner) createUser(req *http.Request) (int, any, error) {
	c, err := read(req, parseUser)
	if err != nil {
		return 0, nil, err
	}
	r := c.apply(directory.Record{Key: p.key(directory.User, "")})
	if c.badName != nil || p.currentTargets(&r).empty() {
		return 0, nil, cmp.Or(c.badName, errNoTarget)
	}
	r, err = p.create(req.Context(), r, c)
	return http.StatusCreated, p.describe(req, &r), err
}

// create stores a new user, or brings a deleted one back.
func (p *Provisioner) create(ctx context.Context, r directory.Record, c *userChange) (directory.Record, error) {
	behind := p.records.CatchUp(ctx, p.Name)
	if behind != nil && !c.deactivates {
		return r, behind
	}
	if old := p.namesake(&r); old != nil {
		if !c.deactivates || old.ExternalID != r.ExternalID && old.ExternalID != "" {
			return r, errTaken
		}
		return p.update(ctx, old.Key, c) // the client repeats a request after 503
	}
	var release func()
	var err error
	if old := p.deletedSelf(&r); old != nil {
		r.Key, r.Created, r.Former = old.Key, old.Created, old.Former
		release, err = p.acquire(ctx, r.Key)
	} else {
		release, err = p.claimID(ctx, &r, c.deactivates)
	}
	if err != nil {
		return r, err
	}
	defer release()
	if c.deactivates {
		return p.deactivate(ctx, r, &deactivation{change: "user deactivated", doubt: behind})
	}
	if err := p.releaseNames(ctx, &r); err != nil { // first, because the client cannot repeat a stored creation
		return r, err
	}
	return p.activate(ctx, r, "user created", r.Created != 0)
}

// deletedSelf returns the deleted user who comes back as r, or nil. A name alone does not show that.
func (p *Provisioner) deletedSelf(r *directory.Record) *directory.Record {
	subjects := p.currentTargets(r).subjects
	for _, o := range slices.Backward(slices.Concat(p.records.Find(p.Name, r.Kind, directory.Name, r.Name),
		p.records.Find(p.Name, r.Kind, directory.ExternalID, r.ExternalID))) {
		same := r.ExternalID != "" && p.ExternalID != meansName && o.ExternalID == r.ExternalID &&
			strings.EqualFold(o.Name, r.Name)
		if len(subjects) > 0 {
			same = slices.Equal(subjects, p.currentTargets(o).subjects)
		}
		if o.Deleted && same {
			return o
		}
	}
	return nil
}

func (p *Provisioner) changeUser(parse func([]byte) (*userChange, error)) handler {
	return func(req *http.Request) (int, any, error) {
		c, err := read(req, parse)
		if err != nil {
			return 0, nil, err
		}
		r, err := p.update(req.Context(), p.key(directory.User, req.PathValue("id")), c)
		return http.StatusOK, p.describe(req, &r), err
	}
}

func (p *Provisioner) deleteUser(req *http.Request) (int, any, error) {
	c := &userChange{deactivates: true, delete: true}
	_, err := p.update(req.Context(), p.key(directory.User, req.PathValue("id")), c)
	return http.StatusNoContent, nil, err
}

// update changes a user, on the basis of what all reachable nodes know.
func (p *Provisioner) update(ctx context.Context, k directory.Key, c *userChange) (r directory.Record, err error) {
	if _, ok := recordIn(k); !ok {
		return r, errNoResource
	}
	d := &deactivation{change: "user deactivated", delete: c.delete}
	if c.delete {
		d.change = "user deleted"
	}
	if known, err := p.lookUp(k); err == nil && c.deactivates && len(p.cfg.Directory.Fanout.Members.Reachable()) > 0 {
		early := p.orderFor(p.exactTargets(&known), d) // live connections do not wait for a slow node
		early.Proof = kill.None
		p.Orders.Do(ctx, early) // deactivate repeats it, and reports both
	}
	release, err := p.acquire(ctx, k)
	if err != nil {
		return r, err
	}
	defer release()
	d.doubt = errors.Join(p.cfg.Directory.Ready(), p.records.Refresh(ctx, k))
	old, err := p.lookUp(k)
	if old.Deleted && c.deactivates && !p.allTargets(&old).empty() { // the client takes 404 to mean that access is over
		_, d.doubt = p.deactivate(ctx, old, d)
	}
	if err != nil {
		return r, cmp.Or(d.doubt, err)
	}
	r = c.apply(old)
	p.noteRename(&old, &r)
	switch {
	case c.deactivates || !c.activates && p.staysInactive(ctx, &old, d): // also locks a new name
		return p.deactivate(ctx, r, d)
	case d.doubt != nil:
		return r, d.doubt
	case !strings.EqualFold(r.Name, old.Name) && p.namesake(&r) != nil:
		return r, errTaken
	case c.activates && old.Inactive: // the user may have been created inactive
		err = p.releaseNames(ctx, &r)
	case c.unknownGroups || len(c.joins)+len(c.leaves) > 0:
		err = p.groupsOfUserChanged(ctx, &r, c)
	}
	if err != nil {
		return r, err
	}
	return p.activate(ctx, r, "user changed", c.activates)
}

// staysInactive reports whether a user is inactive, and no reactivation is on its way from another node.
func (p *Provisioner) staysInactive(ctx context.Context, r *directory.Record, d *deactivation) bool {
	if r.Inactive {
		return true
	}
	locks, err := p.notLiftedElsewhere(ctx, p.locksOf(r.Key))
	d.doubt = errors.Join(d.doubt, err)
	return len(locks) > 0
}

// deactivation is a deactivation in progress.
type deactivation struct {
	change string // for people
	delete bool
	doubt  error       // why this node may lack names of the user
	end    session.End // of all its orders
}

// deactivate ends a user's sessions, locks the user out and stores the record. It goes on after an error. Without one,
// the access is over on all nodes.
func (p *Provisioner) deactivate(ctx context.Context, r directory.Record, d *deactivation) (directory.Record, error) {
	t := p.exactTargets(&r)
	if t.empty() {
		return r, errNoTarget
	}
	t = p.orByAddress(&r, t)

	o := p.orderFor(t, d)
	lockErr := p.addLocks(ctx, &o, &r, t)
	res := p.Orders.Do(ctx, o)

	err := errors.Join(d.doubt, lockErr, mustRepeat(res, p.cfg.Directory.Now()))
	if r.Inactive = true; d.delete && err == nil { // otherwise the client must find the user when it tries again
		r.Deleted, r.Profile = true, directory.Profile{}
	}
	if d.doubt == nil { // otherwise the record could replace a better one
		var putErr error
		if r, putErr = p.records.Put(ctx, r); !errors.Is(putErr, directory.ErrFull) { // the lock needs no record
			err = errors.Join(err, putErr)
		}
	}
	if err != nil {
		return r, fmt.Errorf("%s: %w", d.change, err)
	}
	p.done(Ended, d.change, &r, res.EndedHere)
	return r, nil
}

// orderFor returns the order that ends the sessions of targets.
func (p *Provisioner) orderFor(t targets, d *deactivation) kill.Request {
	if d.end.At.IsZero() {
		d.end = p.endFor(session.ReasonProvider, d.change)
	}
	return kill.Request{Kind: kill.Deactivation, Who: p.matches(t), End: d.end}
}

func (p *Provisioner) endFor(reason session.Reason, change string) session.End {
	return session.End{Reason: reason, By: "scim/" + p.Name, Message: change, At: p.cfg.Directory.Now()}
}

// activate stores an active user. With lift, it lifts the user's locks.
func (p *Provisioner) activate(ctx context.Context, r directory.Record, change string,
	lift bool) (directory.Record, error) {
	r.Inactive = false
	r, err := p.records.Put(ctx, r)
	if err != nil {
		return r, err
	}
	locks := p.locksOf(r.Key)
	if !lift || len(locks) == 0 {
		p.done(Ignored, change, &r, 0)
		return r, nil
	}
	if err := p.unlock(ctx, locks, "user reactivated"); err != nil {
		return r, err
	}
	p.done(Reactivated, "user reactivated", &r, 0)
	return r, nil
}
