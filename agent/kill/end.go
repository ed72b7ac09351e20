// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// minRetention is how long an order is remembered at least. No sign-in takes longer.
const minRetention = 24 * time.Hour

// end ends the sessions that this node knows, and tells the other nodes. After an error, no session was ended.
func (r *run) end() error {
	end := r.endNamed
	if r.Kind == Kill {
		end = r.endSelected
	}
	if err := end(); err != nil {
		return err
	}

	r.listEnded()
	return nil
}

// stored notes the result of a write to the disk.
func (r *run) stored(err error) { r.storeErr = errors.Join(r.storeErr, err) }

// listEnded finds what has ended here because of this order, no matter which goroutine or message came first.
func (r *run) listEnded() {
	ended, err := r.Table.EndedBy(r.End)
	r.ended = ended
	r.stored(err)
}

// endSelected ends the sessions that the kill of an operator selects, those with live connections first.
func (r *run) endSelected() error {
	r.Params.Session = r.successor(r.Params.Session)
	req := r.Params
	r.End = session.End{Reason: session.ReasonKilled, By: r.By.Name, Message: req.Reason, At: r.End.At}
	if !r.End.IsKill() { // the administrator's name is one that the agent gives to ends of its own
		r.End.By += " (administrator)"
	}
	if req.SpareProcesses {
		r.End.Reason = session.ReasonMaintenance
	}
	if req.Lock {
		r.End.Reason = session.ReasonLocked
		lock, isNew, raised, err := r.lockFor()
		if err != nil {
			return err
		}
		defer raised()

		r.Request.Locks = []session.Lock{*lock}
		if isNew {
			r.NewLocks = r.Request.Locks
		}
	} else if users := r.usersToLock(); len(users) > 0 {
		r.End.Reason = session.ReasonLocked
		r.Request.Locks = []session.Lock{{ID: newLockID(), Users: users, End: r.End}}
		r.NewLocks = r.Request.Locks
	}

	sel, _, err := r.selector(req)
	if err != nil {
		return err
	}
	if req.All && !req.SpareProcesses { // a session that the kernel has ended first can count as killed locally
		done, err := r.Terminator.ShutAll()
		defer done()
		r.stored(err)
	}
	r.stored(r.raiseKill())

	var endings []session.Ending
	if sel.Where == nil { // an expression has to be evaluated for all sessions first: if it fails for one, none is ended
		endings = r.Table.EndInUse(sel, r.End)
	}
	ids, err := r.Match(req)
	if err != nil {
		return err
	}
	endings = append(endings, r.Table.EndNow(ids, r.End)...)

	defer r.Members.Announce(endings)()
	r.stored(r.Table.Settle(endings))

	if req.Session != "" {
		if s, _, err := r.Table.Get(req.Session); err == nil {
			r.byID = append(r.byID, s.ID)
		}
	}
	return nil
}

// raiseKill raises the lock of a kill, and the cutoff of a kill of a subject or of all sessions. That cutoff also ends
// sessions that this node does not know yet, and makes users without a session authenticate again.
func (r *run) raiseKill() error {
	req := r.Params
	list := r.lockCutoffs()
	namesPeople := req.Issuer != "" || (req.Plain() && req.Session == "" && !req.Empty())
	if namesPeople {
		template := session.Cutoff{Before: session.OriginTime(r.Clock.Boot()), End: r.End}
		list = append(list, r.cutoffs(usersOf(req), template)...)
	}
	return r.raise(list...)
}

func (r *run) lockCutoffs() (list []session.Cutoff) {
	for _, l := range r.Request.Locks {
		list = append(list, l.Cutoffs(r.Table.Origin(), r.Clock.Boot())...)
	}
	return list
}

// endNamed ends the people and sessions that any other order names.
func (r *run) endNamed() error {
	for _, who := range r.Who {
		if err := who.Check(); err != nil {
			return err
		}
	}

	if r.endsUser() {
		r.Who = slices.Concat(r.Who, r.createdFor(r.Who))
	}

	var list []session.Cutoff
	for _, who := range r.Who {
		if who.ID.IsZero() {
			list = append(list, r.cutoffs(who, r.cutoffTemplate())...)
		} else if s, ok := r.named(who); ok {
			r.endByID(s.ID)
		}
	}
	r.stored(r.raise(list...))
	r.stored(r.raise(r.lockCutoffs()...)) // afterwards, so that the sessions get the End of the order

	if !r.Session.IsZero() {
		r.endByID(r.Session)
	}
	if len(r.Sessions) > 0 {
		_, err := r.Table.EndAll(r.Sessions, r.End) // the table tells the other nodes
		r.stored(err)
	}
	return nil
}

// endsUser reports whether a request other than an administrator's takes as much away from its users as a kill does.
func (r *run) endsUser() bool {
	return r.Kind == Webhook || r.Kind == Deactivation || (r.Kind == Signal && r.End.IsKill())
}

func (r *run) cutoffTemplate() session.Cutoff {
	template := session.Cutoff{Before: session.OriginTime(r.Clock.Boot()), End: r.End, Keep: r.Keep}
	switch {
	case r.FreshSince != nil: // a provider's single sign-on can last long
		template.Fresh = session.FreshFrom(*r.FreshSince)
		template.Keep = session.MaxLifetime
	case r.Keep == 0 && r.End.Reason == session.ReasonKilled:
		template.Keep = max(r.retention(), session.ReauthenticateFor)
	case r.Keep == 0:
		template.Keep = max(r.retention(), minRetention)
	}
	return template
}

// retention is longer than the lifetime of a session that is being created now, even if a reload has changed that.
func (x *Executor) retention() time.Duration {
	return 2 * max(x.Settings.Initial.Sessions.AbsoluteTimeout, x.Settings.Load().Sessions.AbsoluteTimeout)
}

func (r *run) endByID(id session.ID) {
	r.byID = append(r.byID, id)
	_, err := r.Table.End(id, r.End) // the table tells the other nodes
	_, hadEnded := errors.AsType[*session.EndedError](err)
	if !hadEnded && !errors.Is(err, session.ErrNotFound) {
		r.stored(err)
	}

	// Usually prove decides this. But a repeat must reach a node that has missed the first order, unless it is a
	// sign-out: the key of an ended session must not make a healthy cluster write to its disks.
	isRepeat := hadEnded && r.Kind != SignOut
	if r.Raise != nil && (isRepeat || r.Proof != Await) {
		r.endExtensions(id)
	}
}

// endExtensions makes all nodes end the extensions of an ended session. A node that was cut off may have made some.
func (r *run) endExtensions(id session.ID) {
	if w, ok := r.Table.ExtensionsCutoff(id); ok {
		r.stored(r.raise(w))
	}
}

// KilledLocally raises the cutoff of a "curfew kill --local" that ran at a time, so that it counts as other kills do.
// It leaves out a kill from before this boot, whose instant no clock has.
func (x *Executor) KilledLocally(req api.KillRequest, by string, at time.Time) error {
	before := x.Clock.Boot().Add(-max(time.Since(at), 0))
	if req.Session != "" || req.Empty() || at.IsZero() || before <= 0 {
		return nil
	}

	end := session.End{Reason: session.ReasonKilled, By: by, Message: req.Reason, At: at}
	return x.raise(x.cutoffs(usersOf(req), session.Cutoff{Before: session.OriginTime(before), End: end})...)
}

// raisedAtOnce limits the goroutines of an order.
const raisedAtOnce = 256

// raise puts cutoffs in force on all nodes. It raises them side by side, so that no connection waits for the disk.
func (x *Executor) raise(list ...session.Cutoff) error {
	if len(list) == 1 { // a goroutine may have to wait for a processor
		return x.raiseOne(list[0])
	}

	var raising errgroup.Group
	raising.SetLimit(raisedAtOnce)
	for _, w := range list {
		raising.Go(func() error { return x.raiseOne(w) })
	}
	return raising.Wait()
}

func (x *Executor) raiseOne(w session.Cutoff) error {
	if x.Raise != nil {
		return x.Raise(w)
	}

	_, err := x.Table.RaiseInParts(w, func() {}, func([]session.Ending) {})
	return err
}
