// SPDX-License-Identifier: Apache-2.0

package revocation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/agent/terminator"
)

// arrivalTimeout is how long a kill waits for a session that another node has named, and that is on its way here.
const arrivalTimeout = 3 * time.Second

// report collects what has ended because of a kill, on all nodes.
type report struct {
	*Killer
	req   api.KillRequest
	end   session.End
	began session.Instant

	ended     []session.Ended // here
	elsewhere []session.ID    // that other nodes have named
	silent    []string        // nodes
	result    api.KillResult
	err       error // something may be left
	storeErr  error // a restart may undo the kill
}

// complete ends the sessions that only other nodes can select, and waits for the proof of all nodes.
func (r *report) complete(ctx context.Context) {
	r.ended, _ = r.Table.EndedBy(r.end) // collect reports the disk
	r.elsewhere, r.silent = r.findElsewhere(ctx, r.req, r.end, len(r.ended))
	r.collect(ctx)
	if r.req.Session != "" {
		r.coverExtensions(ctx)
	}
	if r.req.NoWait || r.err != nil || r.incomplete() {
		return
	}
	// All nodes have the order now. It may have ended sessions and extensions that were too new for this node.
	more, silent := r.Cluster.FindSessions(ctx, api.KillRequest{Timeout: r.req.Timeout}, r.end, 0)
	listed := r.result.Sessions
	if missed := union(slices.Clip(listed), more)[len(listed):]; len(missed)+len(silent) > 0 {
		r.elsewhere, r.silent = append(r.elsewhere, missed...), silent
		r.collect(ctx)
	}
}

func (r *report) incomplete() bool {
	return slices.ContainsFunc(r.result.Nodes, func(n api.KilledNode) bool { return !n.Settled() })
}

// coverExtensions is for a kill by ID. A node that does not have the kill may have extended the session.
func (r *report) coverExtensions(ctx context.Context) {
	passed := slices.ContainsFunc(r.result.Nodes, func(n api.KilledNode) bool { return n.State == api.KillPassed })
	s, _, err := r.Table.Get(r.req.Session) // it can be a prefix
	if err != nil || !passed && !r.incomplete() {
		return
	}
	if s.Ended != nil && r.req.Selectors() == (api.KillRequest{Session: r.req.Session}) {
		_, _ = r.Table.End(s.ID, r.end) // it may have ended before the kill, which then has passed it by
	}
	if r.Revoker == nil {
		r.Table.EndExtensions(s.ID)
		return
	}
	r.storeErr = errors.Join(r.storeErr, r.Revoker.endExtensions(s.ID))
	if !r.incomplete() {
		r.collect(ctx) // a node is passed over only when a majority has this cutoff, too
	}
}

// collect makes the result anew.
func (r *report) collect(ctx context.Context) {
	unknown := r.endOnArrival(r.elsewhere)
	ended, saveErr := r.Table.EndedBy(r.end)
	r.ended, r.storeErr = ended, errors.Join(r.storeErr, saveErr)
	r.result, r.err = r.verify(ctx, ended)
	r.result.Sessions = union(r.result.Sessions, r.elsewhere) // some have ended before they arrived
	r.result.Took = api.Seconds(r.Clock.Boot().Sub(r.began))
	if unknown > 0 {
		r.result.Verified = false
		r.err = errors.Join(r.err, fmt.Errorf("%d sessions of other nodes have not reached this one, and may go on", unknown))
	}
	if r.storeErr != nil {
		r.result.Unstored = firstLine(r.storeErr)
	}
	r.result.Nodes = r.Cluster.KilledNodes(ctx, r.req, r.result, r.began, r.silent) // also after an error at this node
}

// endOnArrival ends sessions as soon as the table has them. It returns how many have not come in time.
func (r *report) endOnArrival(ids []session.ID) (unknown int) {
	for until := time.Now().Add(arrivalTimeout); ; time.Sleep(5 * time.Millisecond) {
		missing := slices.DeleteFunc(slices.Clone(ids), func(id session.ID) bool {
			_, err := r.Table.ByID(id)
			return !errors.Is(err, session.ErrNotFound)
		})
		_, err := r.Table.EndAll(ids, r.end)
		r.storeErr = errors.Join(r.storeErr, err)
		if len(missing) == 0 || time.Now().After(until) {
			return len(missing)
		}
		ids = missing
	}
}

// verify waits until the ends are verified, and adds up their outcomes.
func (k *Killer) verify(ctx context.Context, ended []session.Ended) (result api.KillResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()
	var errs []error
	result.Verified, result.StatementsChecked = true, true
	for _, e := range ended {
		result.Sessions = append(result.Sessions, e.ID)
		if e.Number == 0 {
			continue
		}
		out, err := k.Terminator.Wait(ctx, e.Number)
		if err != nil {
			errs = append(errs, fmt.Errorf("session %s: %w", e.ID.Short(), err))
			result.Verified, result.StatementsChecked = false, false
			continue
		}
		errs = append(errs, out.Err)
		k.add(&result, &out)
	}
	slices.SortFunc(result.Connections, func(x, y api.KilledConnection) int { return cmp.Compare(x.ID, y.ID) })
	return result, errors.Join(errs...)
}

// add adds the outcome of a session's end to the result of a kill.
func (k *Killer) add(result *api.KillResult, out *terminator.Outcome) {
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
	result.Destroyed, result.Gone, result.Left = result.Destroyed+destroyed, result.Gone+gone, result.Left+left
	result.StatementsCancelled += out.Statements.Cancelled
	result.StatementsMayRun += out.Statements.MayRun
	for c, outcome := range out.Connections {
		result.Connections = append(result.Connections,
			api.KilledConnection{ConnectionInfo: k.Describe(out.Ending.Session, c), Outcome: outcome})
	}
}
