// SPDX-License-Identifier: Apache-2.0

//go:build linux

package revocation

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/agent/terminator"
)

// killTimeout is how long a kill waits until its ends on this node are verified.
const killTimeout = 20 * time.Second

// KillCluster is what a Killer needs of the cluster. Its methods also work on a node without a cluster.
type KillCluster interface {
	// FindSessions asks other nodes for the sessions that a request matches there, if this node may not know them all. It also returns
	// the nodes that did not answer. found is the number of matching sessions that this node knows. end is the end of the killed
	// sessions. Sessions that already have this end match, too; for a request without selectors, only they do.
	FindSessions(ctx context.Context, req api.KillRequest, end session.End, found int) (ids []session.ID, silent []string)
	// RaiseKill also ends the matching sessions that unreachable nodes may have created. It returns those that ended here.
	// Only a Killer without a Revoker calls it.
	RaiseKill(req api.KillRequest, end session.End) ([]session.Ending, error)
	// KilledNodes waits for the other nodes, and returns the outcome at each node.
	KilledNodes(ctx context.Context, req api.KillRequest, here api.KillResult, began session.Instant, silent []string) []api.KilledNode
}

// KillerConfig is what a Killer needs.
type KillerConfig struct {
	Table      *session.Table
	Clock      session.Clock
	Terminator *terminator.Terminator
	Cluster    KillCluster
	// Describe describes a connection to operators.
	Describe func(session.Session, *session.Connection) api.ConnectionInfo
	// Record records a kill in the audit trail. After an error, the trail does not have the record.
	Record func(req api.KillRequest, result api.KillResult, by api.Caller, err error) error

	// Revoker raises cutoffs. Without it there are no locks, and a node without a cluster raises no cutoff for a kill.
	Revoker *Revoker
	// RecordLock records api.AuditLock or api.AuditUnlock, as Record does. It is needed with Revoker.
	RecordLock func(action string, l api.Lock, nodes []api.KilledNode, by api.Caller, reason string) error
	// AllNodes adds the nodes that KilledNodes leaves out, and marks outdated ones. Optional.
	AllNodes func([]api.KilledNode) []api.KilledNode
	// Announce sends many ends to other nodes at once. Done is called when the table has settled them. Optional.
	Announce func([]session.Ending) (done func())
	// Reauthenticate returns the kinds of ends after which people must authenticate again. Optional.
	Reauthenticate func() []string
	// Node is the name of this node. ServedBy returns the services of any node. Both are for api.KillRequest.Node.
	Node     string
	ServedBy func(node string) []string
}

// Killer carries out kills of operators. Safe for concurrent use.
type Killer struct{ KillerConfig }

// NewKiller returns a Killer.
func NewKiller(c KillerConfig) *Killer { return &Killer{c} }

// Kill ends all sessions that a request matches, on every node. It shuts every gate of this node before it waits for anything, and
// tells the other nodes at the same time. It returns when the ends are verified. If the kill has begun, an
// error has the result, too.
func (k *Killer) Kill(ctx context.Context, req api.KillRequest, by api.Caller) (api.KillResult, error) {
	req.Session = k.successor(req.Session)
	if req.DryRun {
		return k.preview(ctx, req)
	}
	began := k.Clock.Boot()
	end := session.End{Reason: session.ReasonKilled, By: by.Name, Message: req.Reason, At: k.Clock.Wall()}
	var lock *session.Lock
	if req.Lock {
		var err error
		end.Reason = session.ReasonLocked
		if lock, err = k.newLock(req, end); err != nil {
			return api.KillResult{}, err
		}
	}
	storeErr, err := k.end(req, end, lock)
	if err != nil {
		return api.KillResult{}, err
	}
	r := report{Killer: k, req: req, end: end, began: began, storeErr: storeErr}
	r.complete(ctx)
	result, storeErr, err := r.result, r.storeErr, r.err
	if lock != nil || len(result.Sessions) > 0 || storeErr != nil {
		result.Nodes = k.allNodes(result.Nodes)
	}
	hint := "look for what is left with: curfew connections; the sweep goes on trying every second"
	if storeErr != nil {
		if err == nil {
			hint = unstoredHint
		}
		err = errors.Join(err, unstoredKill(&result, lock != nil))
	}
	k.addAftermath(&result, req, r.ended)
	k.record(req, &result, lock, by, err)
	if err != nil {
		return result, &api.Error{Code: api.CodeInternal, Message: err.Error(), Hint: hint, Kill: &result}
	}
	return result, nil
}

// successor returns the ID of the live session that has taken over from the session with an ID or prefix, as an
// extension does. Otherwise it returns its argument.
func (k *Killer) successor(prefix string) string {
	if old, _, err := k.Table.Get(prefix); err == nil && old.Ended != nil {
		if s, _, err := k.Table.Continued(old.ID); session.NotEnded(err) {
			return s.ID.String()
		}
	}
	return prefix
}

// record adds a kill to the audit trail. It adds the lock of the kill, which may be nil, to the trail and the result.
func (k *Killer) record(req api.KillRequest, result *api.KillResult, lock *session.Lock, by api.Caller, killErr error) {
	var err error
	if lock != nil {
		described := describeLock(lock)
		result.Lock = &described
		err = k.RecordLock(api.AuditLock, described, result.Nodes, by, req.Reason)
	}
	if err = cmp.Or(k.Record(req, *result, by, killErr), err); err != nil {
		result.Unrecorded = err.Error()
	}
}

// raise raises the lock of a kill, which may be nil, and the cutoff of a kill of a subject or of all sessions. That
// cutoff also ends sessions that this node does not know yet, and makes users without a session authenticate again.
func (k *Killer) raise(req api.KillRequest, end session.End, lock *session.Lock) error {
	if k.Revoker == nil {
		_, err := k.Cluster.RaiseKill(req, end)
		return err
	}
	var list []session.Cutoff
	now := k.Clock.Boot()
	if lock != nil {
		list = lock.Cutoffs(k.Table.Origin(), now)
	}
	if req.Issuer != "" || req.Plain() && req.Session == "" && !req.Empty() {
		list = append(list, k.Revoker.cutoffs(usersOf(req), session.Cutoff{Before: session.OriginTime(now), End: end})...)
	}
	return k.Revoker.raise(list...)
}

// findElsewhere is KillCluster.FindSessions. Older nodes ignore an issuer, and take the former owner of a name for its
// owner. In those cases it keeps only the sessions that this node knows to be meant. The cutoffs end the others.
func (k *Killer) findElsewhere(ctx context.Context, req api.KillRequest, end session.End, found int) ([]session.ID, []string) {
	who := usersOf(req)
	req.Issuer = ""
	if req.Node != "" { // older nodes ignore the node, but have no service with this name
		req.Service = api.ServiceAt(req.Service, req.Node)
	}
	ids, silent := k.Cluster.FindSessions(ctx, req, end, found)
	people, spared := k.Table.Resolve(who)
	if who.Issuer == "" && len(spared) == 0 {
		return ids, silent
	}
	return slices.DeleteFunc(ids, func(id session.ID) bool {
		s, _, err := k.Table.Get(id.String())
		return err != nil || !matchesAs(who, people, &s)
	}), silent
}

// preview returns what a kill would end: sessions on all nodes, connections on this one.
func (k *Killer) preview(ctx context.Context, req api.KillRequest) (api.KillResult, error) {
	if s, _, err := k.Table.Get(req.Session); err == nil && req.Lock { // the lock ends all sessions of the user
		req.Session, req.Issuer, req.Subject = "", s.Identity.Issuer, s.Identity.Subject
	}
	ids, err := k.Match(req)
	if err != nil {
		return api.KillResult{}, err
	}
	elsewhere, silent := k.findElsewhere(ctx, req, session.End{}, len(ids))
	result := api.KillResult{DryRun: true}
	for _, id := range union(ids, elsewhere) {
		s, conns, err := k.Table.Get(id.String())
		if err != nil {
			continue // it has ended, or only another node knows it
		}
		result.Sessions = append(result.Sessions, id)
		for _, c := range conns {
			result.Connections = append(result.Connections, api.KilledConnection{ConnectionInfo: k.Describe(s, c), Outcome: api.OutcomeMatched})
		}
	}
	result.Nodes = k.Cluster.KilledNodes(ctx, req, api.KillResult{}, 0, silent)
	if req.Subject != "" && len(result.Sessions) == 0 {
		result.Near = k.Near(req.Subject)
	}
	return result, nil
}

// end ends the matching sessions that this node knows, those with live connections first. StoreErr says that a restart may bring
// them back. After any other error, no session was ended.
func (k *Killer) end(req api.KillRequest, end session.End, lock *session.Lock) (storeErr, err error) {
	sel, _, err := k.selector(req)
	if err != nil {
		return nil, err
	}
	if req.All {
		done, err := k.Terminator.ShutAll()
		defer done()
		storeErr = err
	}
	storeErr = errors.Join(storeErr, k.raise(req, end, lock))
	var endings []session.Ending
	if sel.Where == nil { // an expression has to be evaluated for all sessions first: if it fails for one, none is ended
		endings = k.Table.EndInUse(sel, end)
	}
	ids, err := k.Match(req)
	if err != nil {
		return nil, err
	}
	endings = append(endings, k.Table.EndNow(ids, end)...)
	if k.Announce != nil {
		defer k.Announce(endings)()
	}
	return errors.Join(storeErr, k.Table.Settle(endings)), nil
}

// Match returns the live sessions that a request matches on this node.
func (k *Killer) Match(req api.KillRequest) ([]session.ID, error) {
	sel, whereErr, err := k.selector(req)
	if err != nil {
		return nil, err
	}
	ids := k.Table.SelectIDs(sel)
	if err := whereErr(); err != nil {
		return nil, err
	}
	return ids, nil
}

func union(a, b []session.ID) []session.ID {
	if len(b) == 0 {
		return a
	}
	seen := make(map[session.ID]bool, len(a))
	for _, id := range a {
		seen[id] = true
	}
	for _, id := range b {
		if !seen[id] {
			seen[id] = true
			a = append(a, id)
		}
	}
	return a
}
