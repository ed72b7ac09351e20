// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/internal/service/protocols"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	// verifyTimeout is how long an order waits until its ends on this node are verified.
	verifyTimeout = 20 * time.Second
	// arrivalTimeout is how long it waits for a session that another node has named, and that is on its way here.
	arrivalTimeout = 3 * time.Second
)

// prove ends the sessions that only other nodes can select, and makes the result from the proofs of all nodes.
// Nodes report some counts only once, so all calls for one kill must share statements.
func (r *run) prove(ctx context.Context, statements answers) {
	if r.Kind == Kill {
		r.elsewhere, r.silent = r.findElsewhere(ctx, r.Params, r.End, len(r.ended))
	}
	r.collect(ctx)
	r.coverExtensions(ctx)

	// Both questions go out together, so that statements cost no further round trip.
	var asking sync.WaitGroup
	asking.Go(func() { r.stopStatements(ctx, statements) })
	missedSessions := r.findMissed(ctx)
	asking.Wait()
	if missedSessions {
		r.collect(ctx)
		r.stopStatements(ctx, statements)
	}

	hasEffect := len(r.Request.Locks)+len(r.result.Sessions) > 0 || statements.found()
	if hasEffect || r.storeErr != nil {
		r.result.Nodes = r.Members.AllNodes(r.result.Nodes)
	}
	r.addAnswers(statements)
	r.result.TCPServices = r.usedTCPServices(statements)

	if r.isAllClear(statements) {
		r.result.StatementsForgotten = slices.ContainsFunc(statements.sorted(), func(a answer) bool { return a.Forgotten })
		r.result.AllClear = !r.result.StatementsForgotten
	}
}

// findMissed reports whether the order has ended sessions or extensions that were too new for this node.
func (r *run) findMissed(ctx context.Context) bool {
	if r.Params.NoWait || r.proofErr != nil || r.incomplete() {
		return false
	}

	more, silent := r.Members.FindSessions(ctx, api.KillRequest{Timeout: r.Params.Timeout}, r.End, 0)
	listed := r.result.Sessions
	missed := union(slices.Clip(listed), more)[len(listed):]
	if len(missed)+len(silent) == 0 {
		return false
	}

	r.elsewhere = append(r.elsewhere, missed...)
	r.silent = silent
	return true
}

func (r *run) incomplete() bool {
	return slices.ContainsFunc(r.result.Nodes, func(n api.KilledNode) bool { return !n.Settled() })
}

// coverExtensions is for an order that names a session. A node that does not have the order may have extended it.
func (r *run) coverExtensions(ctx context.Context) {
	passed := slices.ContainsFunc(r.result.Nodes, func(n api.KilledNode) bool { return n.State == api.KillPassed })
	allHaveIt := !passed && !r.incomplete()
	if len(r.byID) == 0 || allHaveIt {
		return
	}

	for _, id := range r.byID {
		if r.Kind == Kill && r.Params.Selectors() == (api.KillRequest{Session: r.Params.Session}) {
			_, _ = r.Table.End(id, r.End) // it may have ended before the kill, which then has passed it by
		}
		r.endExtensions(id)
	}
	if !r.incomplete() {
		r.collect(ctx) // a node is passed over only when a majority has this cutoff, too
	}
}

// collect makes the result anew.
func (r *run) collect(ctx context.Context) {
	unknown := r.endOnArrival(r.elsewhere)
	r.listEnded()

	r.result, r.proofErr = r.verify(ctx, r.ended)
	r.result.Sessions = union(r.result.Sessions, r.elsewhere) // some have ended before they arrived
	r.result.Took = api.Seconds(r.Clock.Boot().Sub(r.began))
	if unknown > 0 {
		missing := fmt.Errorf("%d sessions from other nodes haven't reached this node and may still be live", unknown)
		r.proofErr = errors.Join(r.proofErr, missing)
	}
	if r.proofErr != nil {
		r.result.Verified = false
	}
	if r.storeErr != nil {
		r.result.Unstored = firstLine(r.storeErr)
	}

	r.result.Nodes = r.awaitMembers(ctx, r.silent) // also after an error here
}

// spread raises cutoffs that end no session, and waits until the other nodes have stored them.
func (r *run) spread(ctx context.Context, list ...session.Cutoff) {
	r.stored(r.raise(list...))

	r.result.Verified = true // there are no sockets
	if r.storeErr != nil {
		r.result.Unstored = firstLine(r.storeErr)
	}
	r.result.Nodes = r.Members.AllNodes(r.awaitMembers(ctx, nil))
}

// awaitMembers returns the outcome at the members. It leaves some of the time of ctx for the questions that follow.
// A hung member could use it all otherwise, and the healthy ones would count as silent.
func (r *run) awaitMembers(ctx context.Context, silent []string) []api.KilledNode {
	if deadline, isLimited := ctx.Deadline(); isLimited {
		reserve := min(askTimeout+session.CancelTimeout, time.Until(deadline)/4)

		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-reserve))
		defer cancel()
	}
	return r.Members.KilledNodes(ctx, r.Params, r.result, r.began, silent)
}

// endOnArrival ends sessions as soon as the table has them. It returns how many have not come in time.
func (r *run) endOnArrival(ids []session.ID) (unknown int) {
	for until := time.Now().Add(arrivalTimeout); ; time.Sleep(5 * time.Millisecond) {
		missing := slices.DeleteFunc(slices.Clone(ids), func(id session.ID) bool {
			_, err := r.Table.ByID(id)
			return !errors.Is(err, session.ErrNotFound)
		})
		_, err := r.Table.EndAll(ids, r.End)
		r.stored(err)
		if len(missing) == 0 || time.Now().After(until) {
			return len(missing)
		}
		ids = missing
	}
}

// verify waits until the ends are verified, and adds up their outcomes.
func (x *Executor) verify(ctx context.Context, ended []session.Ended) (result api.KillResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	var errs []error
	result.Verified = true
	result.StatementsChecked = true
	result.Sessions = slices.Grow(result.Sessions, len(ended))
	for _, e := range ended {
		result.Sessions = append(result.Sessions, e.ID)
		if e.Number == 0 {
			continue
		}
		out, err := x.Terminator.Wait(ctx, e.Number)
		if err != nil {
			errs = append(errs, fmt.Errorf("session %s: %w", e.ID.Short(), err))
			result.Verified = false
			result.StatementsChecked = false
			continue
		}
		errs = append(errs, out.Err)
		x.add(&result, &out)
	}
	slices.SortFunc(result.Connections, func(x, y api.KilledConnection) int { return cmp.Compare(x.ID, y.ID) })
	return result, errors.Join(errs...)
}

// add adds the outcome of a session's end to the result of a kill.
func (x *Executor) add(result *api.KillResult, out *terminator.Outcome) {
	result.Verified = result.Verified && out.Verified
	if slices.Contains(out.Layers, terminator.LayerGate) {
		result.Shut = max(result.Shut, out.Shut)
	}
	for _, l := range out.Layers {
		if !slices.Contains(result.Layers, l) {
			result.Layers = append(result.Layers, l)
		}
	}
	destroyed, gone, left := out.Count()
	result.Destroyed += destroyed
	result.Gone += gone
	result.Left += left
	result.Listening += out.Listening
	result.StatementsCancelled += out.Statements.Cancelled
	result.StatementsMayRun += out.Statements.MayRun
	for c, outcome := range out.Connections {
		result.Connections = append(result.Connections, x.describeKilled(out.Ending.Session, c, outcome))
	}
}

func (x *Executor) describeKilled(s session.Session, c *session.Connection, outcome string) api.KilledConnection {
	killed := api.KilledConnection{ConnectionInfo: DescribeConnection(x.Clock, s, c), Outcome: outcome}
	if !c.Database {
		service := x.Settings.Load().ServiceOf(c.Service)
		killed.OpenedAsTCP = service != nil && protocols.Named(service.Protocol).Database
	}
	return killed
}
