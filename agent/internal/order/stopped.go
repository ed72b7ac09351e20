// SPDX-License-Identifier: Apache-2.0

//go:build linux

package order

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

// No order can ask a node that was stopped or removed. But its statements may still run. So it publishes them at its
// end, and the other nodes answer in its place.

// maxLeftovers keeps the record of a stopped node small.
const maxLeftovers = 100

// leftover is a statement of such a node.
type leftover struct {
	api.RunningStatement
	Issuer  string `json:"issuer"`
	Subject string `json:"subject"`
	// Rest marks the sum of the statements beyond maxLeftovers. They can be anybody's.
	Rest bool `json:"rest,omitempty"`
}

type leftoverFilter = func(leftover) bool

func everyLeftover(leftover) bool { return true }

// Leftovers describes the statements that may still run, for Config.OfStopped and Order.Leftovers of other nodes.
func (x *Executor) Leftovers() []byte {
	owners := map[uint64]person{} // by connection
	noteOwner := func(s *session.Session, r api.RunningStatement) bool {
		owners[r.Connection] = personOf(&s.Identity)
		return true
	}
	_, running := x.Terminator.StopStatements(context.Background(), 0, noteOwner)
	return encodeLeftovers(running, owners)
}

// encodeLeftovers returns one line of JSON for each leftover.
func encodeLeftovers(running []api.RunningStatement, owners map[uint64]person) []byte {
	var lines bytes.Buffer
	encoder := json.NewEncoder(&lines) // nothing in a leftover can fail to encode
	rest := leftover{Rest: true, RunningStatement: api.RunningStatement{User: "further users", Service: "any service"}}

	for i, r := range newest(running, len(running)) {
		if i < maxLeftovers {
			r.Why = "" // the reader knows best
			owner := owners[r.Connection]
			_ = encoder.Encode(leftover{RunningStatement: r, Issuer: owner.issuer, Subject: owner.subject})
			continue
		}

		rest.Count += max(r.Count, 1)
		if r.Since.After(rest.Since) {
			rest.Since = r.Since
		}
		if r.Until.After(rest.Until) {
			rest.Until = r.Until
		}
	}

	if rest.Count > 0 {
		_ = encoder.Encode(rest)
	}
	return lines.Bytes()
}

// addLeftovers adds what a node has published to an answer.
func (x *Executor) addLeftovers(a answer, published []byte, why string, isMeant leftoverFilter) answer {
	for line := range bytes.Lines(published) {
		var l leftover
		if json.Unmarshal(line, &l) != nil {
			return answer{silent: true}
		}

		if x.Clock.Wall().Before(l.Until) && isMeant(l) {
			l.Why = why
			a.add(l.RunningStatement)
		}
	}
	return a
}

// answerForStopped adds the answers of the stopped nodes.
func (x *Executor) answerForStopped(q question, all answers) {
	if x.OfStopped == nil {
		return
	}

	const why = "its node has stopped; end the statement at the server, and start the node so that it can see the end"
	for node, published := range x.OfStopped() {
		isMeant := x.leftoversOf(q, node.Name)
		a := x.addLeftovers(all[node.ID], published, why, func(l leftover) bool { return l.Rest || isMeant(l) })
		a.from = node
		all[node.ID] = a
	}
}

// leftoversOf returns the filter of an order for the statements of another node. It never selects the sum of the rest:
// a removed node may be stolen, and must not make everybody's orders fail.
func (x *Executor) leftoversOf(q question, node string) leftoverFilter {
	there := Executor{Config: x.Config}
	there.Node = node
	selects := there.statementsOf(q)

	return func(l leftover) bool {
		owner, known := x.Table.Latest(l.Session)
		if !known || owner.Identity.Subject == "" {
			owner = session.Session{ID: l.Session, Identity: session.Identity{Issuer: l.Issuer, Subject: l.Subject}}
		}
		return !l.Rest && selects(&owner, l.RunningStatement)
	}
}

// answersOfRemoved answers for those removed nodes that have left selected statements.
func (x *Executor) answersOfRemoved(published map[string][]byte,
	filterFor func(node string) leftoverFilter) removedAnswers {
	const why = "its node was removed; end the statement at the server, then run: curfew cluster confirm-stopped NODE"

	all := removedAnswers{}
	for node, leftovers := range published {
		if a := x.addLeftovers(answer{}, leftovers, why, filterFor(node)); a.MayRun > 0 && len(all) < maxRemoved {
			all[node] = a
		}
	}
	return all
}

// addRemoved adds the statements of removed nodes to the result.
func (r *run) addRemoved(removed removedAnswers) {
	for _, node := range slices.Sorted(maps.Keys(removed)) {
		a := removed[node]
		r.describeRunning(node, a)
		if r.result.DryRun {
			r.result.StatementsMayRun += a.MayRun
			continue
		}

		r.result.Nodes = append(r.result.Nodes, api.KilledNode{Name: node, State: api.KillPassed,
			Error: "removed from the cluster", StatementsChecked: true, StatementsMayRun: a.MayRun})
	}
}
