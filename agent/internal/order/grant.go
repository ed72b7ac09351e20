// SPDX-License-Identifier: Apache-2.0

//go:build linux

package order

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/internal/fanout"
	"github.com/curfew-proxy/curfew/agent/internal/roster"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/servicename"
	"github.com/curfew-proxy/curfew/internal/shell"
)

// grantTimeout is how long a new grant waits for the other nodes. A silent one gets it later.
const grantTimeout = 2 * time.Second

// askAboutRevocation has a topic, so that it fails at nodes of earlier releases. Their rules read no grants.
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
		return isHolder && x.MayReadGrant(x.self.Name, servicename.Plain(s.Service), v.Name)
	}
}

// SpreadGrant puts the cutoff of a grant in force. It returns the running nodes that have not stored it.
func (x *Executor) SpreadGrant(ctx context.Context, grant session.Cutoff) (unconfirmed []string) {
	r := &run{Executor: x, began: x.Clock.Boot()}
	r.Request.Timeout = api.Seconds(grantTimeout)
	r.spread(ctx, grant)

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

// Revoke ends a grant on all nodes, and proves the end of what needed it.
func (x *Executor) Revoke(ctx context.Context, g session.TimedGrant, req api.RevokeRequest,
	by api.Caller) api.RevokeResult {
	x.underWay.begin()
	defer x.underWay.done()

	r := &run{Executor: x, began: x.Clock.Boot(), revoked: &revocation{Holder: g.User, Name: g.Name}}
	r.Order = Order{Kind: Revocation, By: by, Request: api.KillRequest{Timeout: req.Timeout},
		End: session.End{Reason: session.ReasonGrantRevoked, By: by.Name, Message: req.Reason, At: x.Clock.Wall()}}
	r.revokeResult.Grant = api.DescribeGrant(g, r.End.At)
	r.revokeResult.Services, r.revokeResult.SSHServices = x.ReadersOf(g.Name)

	r.spread(ctx, g.Revocation(x.Table.Origin(), r.began, r.End))

	all := answers{}
	r.stopStatements(ctx, all)
	r.addRevokedCuts(all)
	r.addAnswers(all)

	r.revokeResult.Result = r.conclude(nil).KillResult
	return r.revokeResult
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

// wordForRevocation replaces the hints that are only true for a kill.
func (r *run) wordForRevocation(verdict *api.Verdict) {
	repeat := "curfew revoke " + shell.Quote(r.revokeResult.Grant.ID)
	for i, p := range verdict.Problems {
		isStopped := slices.ContainsFunc(r.result.Nodes, func(n api.KilledNode) bool { return n.ID == p.NodeID && n.Stopped })
		switch {
		case p.Kind == api.ProblemNodeSilent && isStopped:
			p.Hint = strings.Replace(p.Hint, "the kill or removal", "the revocation", 1)
		case p.Kind == api.ProblemNodeSilent:
			p.Hint = "a node ends the grant as soon as it answers, and at its time in any case; " +
				"to end it now, run on that node: " + repeat
		case p.Kind == api.ProblemConnectionLeft:
			p.Hint = "it passes no data; to end the person's sessions: curfew kill --subject " +
				shell.Quote(r.revoked.Holder.Subject)
		default:
			p.Text = strings.Replace(p.Text, "the kill", "the revocation", 1)
			p.Hint = strings.Replace(p.Hint, "the kill", "the revocation", 1)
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
