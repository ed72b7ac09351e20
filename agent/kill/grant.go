// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// grantTimeout is how long a new grant waits for the other nodes. A silent one gets it later.
const grantTimeout = 2 * time.Second

var askAboutRevocation = fanout.Question[question, answer]{Topic: "revocation", Check: answer.check}

// revocation is the part of a question that is about a revoked grant.
type revocation struct {
	Holder session.Identity `json:"holder"`
	Name   string           `json:"name"`
}

// statementsUnder selects the holder's statements at the services that may have needed a revoked grant. Each node
// decides that itself, because the catalogs of the others can lack its services.
func (x *Executor) statementsUnder(v *revocation) statementFilter {
	return func(owner *session.Session, s api.RunningStatement) bool {
		isHolder := personOf(&owner.Identity) == personOf(&v.Holder)
		return isHolder && x.Agent.Catalog().MayReadGrant(x.self.Name, servicename.Plain(s.Service), v.Name)
	}
}

// SpreadGrant puts the cutoff of a grant in force. It returns the running nodes that have not stored it. Without a
// cutoff, it only waits for the nodes.
func (x *Executor) SpreadGrant(ctx context.Context, grant ...session.Cutoff) (unconfirmed []string) {
	r := &run{Executor: x, began: x.Clock.Boot()}
	r.Params.Timeout = api.Seconds(grantTimeout)
	r.spread(ctx, grant...)

	for _, n := range r.nodesOrSelf() {
		if n.State != api.KillAcknowledged && !n.Stopped {
			unconfirmed = append(unconfirmed, n.Name)
		}
	}
	return unconfirmed
}

// nodesOrSelf returns the nodes of the result. Without a cluster, that has none.
func (r *run) nodesOrSelf() []api.KilledNode {
	if len(r.result.Nodes) == 0 {
		return []api.KilledNode{r.result.AsNode(r.self.Name)}
	}
	return r.result.Nodes
}

// errGrantLeft fails the revocation of all grants of a name.
var errGrantLeft = errors.New("another grant with this name was given in the meantime, or hadn't reached this node yet")

// Revoke ends grants on all nodes, and proves the end of what needed them. There must be at least one, and all must
// have the same holder and name. The last one becomes the Grant of the result.
func (x *Executor) Revoke(ctx context.Context, grants []session.TimedGrant, req api.RevokeRequest,
	by api.Caller) api.RevokeResult {
	x.underWay.begin()
	defer x.underWay.done()

	last := grants[len(grants)-1]
	r := &run{Executor: x, began: x.Clock.Boot(), revoked: &revocation{Holder: last.User, Name: last.Name}}
	r.Request = Request{Kind: Revocation, By: by, Params: api.KillRequest{Timeout: req.Timeout},
		End: session.End{Reason: session.ReasonGrantRevoked, By: by.Name, Message: req.Reason, At: x.Clock.Wall()}}
	r.revokeResult.Grant = api.DescribeGrant(last, r.End.At)
	r.revokeResult.Older = api.GrantsInForce(grants[:len(grants)-1], r.End.At)

	byName := req.ID == ""
	r.revokeAgain = api.RevokeRequest{ID: last.ID}
	if byName {
		r.revokeAgain = api.RevokeRequest{Who: last.User.Subject, Issuer: last.User.Issuer, Name: last.Name}
	}

	var cutoffs []session.Cutoff
	for _, g := range grants {
		cutoffs = append(cutoffs, g.Revocation(x.Table.Origin(), r.began, r.End))
	}
	r.spread(ctx, cutoffs...)

	all := answers{}
	r.stopStatements(ctx, all)
	r.addRevokedCuts(all)
	r.addRemaining(all, grants)
	r.addAnswers(all)
	r.revokeResult.Services, r.revokeResult.SSHServices, r.result.Kubernetes = x.Agent.Catalog().ReadersOf(last.Name)

	var failure error
	if byName && len(r.revokeResult.Remaining) > 0 {
		failure = errGrantLeft
	}
	r.revokeResult.Result = r.conclude(failure).KillResult
	return r.revokeResult
}

// stillHeld returns the holder's grants of the revoked name that are in force on this node.
func (x *Executor) stillHeld(v *revocation) []api.Grant {
	held := api.GrantsInForce(x.Table.GrantsOf(&v.Holder), x.Clock.Wall())
	return slices.DeleteFunc(held, func(g api.Grant) bool { return g.Name != v.Name })
}

// addRemaining adds the grants beside the revoked ones that keep the access open on any node.
func (r *run) addRemaining(all answers, revoked []session.TimedGrant) {
	held := r.stillHeld(r.revoked) // first, because it goes by this node's clock
	for _, a := range all.sorted() {
		held = append(held, a.Held...)
	}

	seen := map[string]bool{}
	for _, g := range revoked {
		seen[g.ID] = true
	}
	for _, g := range held {
		if !seen[g.ID] {
			r.revokeResult.Remaining = append(r.revokeResult.Remaining, g)
		}
		seen[g.ID] = true
	}
}

// addRevokedCuts adds the connections and requests that each node has ended.
func (r *run) addRevokedCuts(all answers) {
	stored := r.result
	if own := all[r.self.ID].Cut; own != nil {
		r.result = *own
	} else {
		r.result.Verified = false
	}
	r.result.Nodes = stored.Nodes
	r.result.Unstored = stored.Unstored
	r.result.Took = api.Seconds(r.Clock.Boot().Sub(r.began))

	for i, n := range r.result.Nodes {
		if cut := all[roster.ID(n.ID)].Cut; cut != nil {
			proven := cut.AsNode(n.Name)
			proven.ID = n.ID
			proven.State = n.State
			proven.Error = cmp.Or(n.Error, cut.Failure)
			n = proven
		}
		n.Outdated = false // such a node has nothing to end
		r.result.Nodes[i] = n
	}

	for _, a := range all {
		r.revokeResult.Requests += max(a.Requests, 0)
	}
}

// wordForRevocation replaces the texts that are only true for a kill.
func (r *run) wordForRevocation(verdict *api.Verdict) {
	repeat := r.revokeAgain.Command()
	for i, p := range verdict.Problems {
		isStopped := slices.ContainsFunc(r.result.Nodes, func(n api.KilledNode) bool { return n.ID == p.NodeID && n.Stopped })
		switch {
		case p.Kind == api.ProblemNodeSilent && isStopped:
			p.Hint = "a stopped node isn't serving anyone, but it hasn't stored this request; " +
				"start it while this node is running, then run the revocation again; if it's gone permanently, " +
				"run: curfew cluster remove NODE"
		case p.Kind == api.ProblemNodeSilent && r.revokeAgain.ID == "":
			p.Hint = "the node may have other grants, so run this command again when it recovers; " +
				"to revoke them now, run this " + phrase.OnThatNode + ": " + repeat
		case p.Kind == api.ProblemNodeSilent:
			p.Hint = "the node will drop the grant when it recovers, or when the grant expires at the latest; " +
				"to revoke it now, run this " + phrase.OnThatNode + ": " + repeat
		case p.Text == errGrantLeft.Error():
			p.Hint = "run the revocation again: " + repeat
		case p.Kind == api.ProblemConnectionLeft:
			p.Hint = "the socket passes no data; to terminate all sessions for " + shell.Quote(r.revoked.Holder.Label()) +
				", run: curfew kill --subject " + shell.Quote(r.revoked.Holder.Subject)
		case p.Kind == api.ProblemStatementMayRun:
			p.Hint = "stop the statement on the database server, then " + phrase.RepeatRevocation
		case p.Kind == api.ProblemNotVerified && p.Node == "" && r.result.Failure == "":
			p.Text = "the revocation could not be verified"
		}
		verdict.Problems[i] = p
	}
}

// grantsOfKilled returns the grants that some people hold, or have given.
func (x *Executor) grantsOfKilled(req api.KillRequest, ended []session.Ended) []api.Grant {
	all := x.Table.Grants()
	if len(all) == 0 {
		return nil
	}

	var people []session.Identity
	if req.Subject != "" { // they may have no session
		people, _ = x.Table.Resolve(usersOf(req))
	}
	for _, e := range ended {
		people = append(people, session.Identity{Issuer: e.User.Issuer, Subject: e.User.Subject})
	}

	list := api.GrantsInForce(session.GrantsInvolving(all, people), x.Clock.Wall())
	return list[:min(len(list), api.MaxListed)]
}
