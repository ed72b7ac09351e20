// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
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

	// Lines that are only warnings have one of these in place of Until, so that earlier releases skip them.
	NotVisibleUntil time.Time `json:"not_visible_until,omitzero"`
	UnknownUntil    time.Time `json:"unknown_until,omitzero"`
	ForgottenAt     time.Time `json:"forgotten_at,omitzero"` // see statements.Forgotten
}

// expiry returns the time from which orders no longer report the line.
func (l leftover) expiry() time.Time {
	return cmp.Or(l.Until, l.NotVisibleUntil, l.UnknownUntil, l.ForgottenAt)
}

type leftoverFilter = func(leftover) bool

func everyLeftover(leftover) bool { return true }

// Leftovers describes the statements that may still run, for Members.LeftoversOfStopped and Request.Leftovers of other nodes.
func (x *Executor) Leftovers() []byte {
	owners := map[uint64]person{} // by connection
	noteOwner := func(s *session.Session, r api.RunningStatement) bool {
		owners[r.Connection] = personOf(&s.Identity)
		return true
	}
	_, running := x.Terminator.StopStatements(context.Background(), 0, noteOwner)
	lines := bytes.NewBuffer(encodeLeftovers(running, owners))
	encoder := json.NewEncoder(lines) // nothing in a leftover can fail to encode

	list := x.Terminator.Statements
	for _, r := range newest(list.NotVisible(noteOwner), max(maxLeftovers-len(running), 0)) {
		l := leftoverOf(r, owners)
		l.NotVisibleUntil = r.Until
		l.Until = time.Time{}
		_ = encoder.Encode(l)
	}
	if until := list.UnknownUntil(); !until.IsZero() {
		_ = encoder.Encode(leftover{UnknownUntil: until})
	}

	notes := list.Forgotten()
	if room := maxLeftovers - bytes.Count(lines.Bytes(), []byte("\n")); len(notes) > max(room, 1) {
		notes = []statements.Forgotten{{At: x.Clock.Wall()}} // one for everybody
	}
	for _, note := range notes {
		_ = encoder.Encode(leftover{Issuer: note.Issuer, Subject: note.Subject, ForgottenAt: note.At})
	}
	return lines.Bytes()
}

// HasLeftovers reports whether a result of Leftovers has more than notes of forgotten statements.
func HasLeftovers(published []byte) bool {
	for line := range bytes.Lines(published) {
		var l leftover
		if json.Unmarshal(line, &l) != nil || l.ForgottenAt.IsZero() {
			return true
		}
	}
	return false
}

func leftoverOf(r api.RunningStatement, owners map[uint64]person) leftover {
	r.Why = "" // the reader knows best
	owner := owners[r.Connection]
	return leftover{RunningStatement: r, Issuer: owner.issuer, Subject: owner.subject}
}

// encodeLeftovers returns one line of JSON for each leftover.
func encodeLeftovers(running []api.RunningStatement, owners map[uint64]person) []byte {
	var lines bytes.Buffer
	encoder := json.NewEncoder(&lines) // nothing in a leftover can fail to encode
	rest := leftover{Rest: true, User: "an unlisted user", Service: "any service"}

	for i, r := range newest(running, len(running)) {
		if i < maxLeftovers {
			_ = encoder.Encode(leftoverOf(r, owners))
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

		switch now := x.Clock.Wall(); {
		case now.Before(l.UnknownUntil):
			a.Unknown = true
		case now.Before(l.Until) && isMeant(l):
			l.Why = why
			a.add(l.RunningStatement)
		case now.Before(l.NotVisibleUntil) && isMeant(l):
			l.Why = statements.ErrNotVisible.Error()
			l.Until = l.NotVisibleUntil
			a.addNotVisible(l.RunningStatement)
		case now.Sub(l.expiry()) < statements.RememberExpired && (l.Subject == "" || isMeant(l)):
			a.Forgotten = true
		}
	}
	return a
}

// answerForStopped adds the answers of the stopped nodes.
func (x *Executor) answerForStopped(q question, all answers) {
	const why = "its node is stopped; stop the statement on the server, " +
		"then start the node so it can confirm that the statement ended"
	for id, published := range x.Members.LeftoversOfStopped() {
		node := roster.Member{ID: id, Name: x.Fanout.Members.NameOf(id), State: roster.Stopped}
		isMeant := x.leftoversOf(q, node.Name)

		reported := map[uint64]bool{} // by a node that has stopped after its answer
		for _, s := range all[node.ID].Running {
			reported[s.Connection] = true
		}
		isNew := func(l leftover) bool { return l.Rest || (isMeant(l) && !reported[l.Connection]) }

		a := x.addLeftovers(all[node.ID], published, why, isNew)
		a.from = node
		all[node.ID] = a
	}
}

// leftoversOf returns the filter of an order for the statements of another node. It never selects the sum of the rest:
// a removed node may be stolen, and must not make everybody's orders fail.
func (x *Executor) leftoversOf(q question, node string) leftoverFilter {
	there := Executor{Config: x.Config, self: roster.Member{Name: node}}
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
	const why = "its node was removed, so Curfew can't see whether it ended"

	all := removedAnswers{}
	for node, leftovers := range published {
		if a := x.addLeftovers(answer{}, leftovers, why, filterFor(node)); a.found() && len(all) < maxRemoved {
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
			Error: removedNode, StatementsChecked: true, StatementsMayRun: a.MayRun})
	}
}

// removedNode is the Error of a removed node in a result.
const removedNode = "removed from the cluster"

func (r *run) isRemoved(node string) bool {
	return slices.ContainsFunc(r.result.Nodes, func(n api.KilledNode) bool {
		return n.Name == node && n.ID == "" && n.Error == removedNode
	})
}
