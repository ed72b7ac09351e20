// SPDX-License-Identifier: Apache-2.0

//go:build linux

package order

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

// Orders pass over a node that was stopped in order. But its statements may still run. So it publishes them when it
// stops, and the other nodes answer in its place.

// maxLeftovers keeps the record of a stopped node small.
const maxLeftovers = 100

// leftover is a statement of a stopped node.
type leftover struct {
	api.RunningStatement
	Issuer  string `json:"issuer"`
	Subject string `json:"subject"`
}

// Leftovers describes the statements that may still run, for Config.OfStopped of other nodes. It returns nil if there
// are none, and an error if there are too many.
func (x *Executor) Leftovers() ([]byte, error) {
	owners := map[uint64]person{} // by connection
	_, running := x.Terminator.StopStatements(context.Background(), 0, func(s *session.Session, r api.RunningStatement) bool {
		owners[r.Connection] = personOf(&s.Identity)
		return true
	})

	switch {
	case len(running) == 0:
		return nil, nil
	case len(running) > maxLeftovers:
		return nil, fmt.Errorf("the statements of %d connections may still run", len(running))
	}

	var list []leftover
	for _, r := range running {
		r.Why = "its node has stopped; start it again, or end the statement at the server"
		list = append(list, leftover{r, owners[r.Connection].issuer, owners[r.Connection].subject})
	}
	return json.Marshal(list)
}

// answerForStopped adds the answers of the stopped nodes.
func (x *Executor) answerForStopped(q question, all answers) {
	if x.OfStopped == nil {
		return
	}

	for node, published := range x.OfStopped() {
		if _, isBack := all[node]; isBack {
			continue
		}

		var list []leftover
		a := answer{silent: json.Unmarshal(published, &list) != nil}

		there := Executor{Config: x.Config}
		there.Node = node
		isMeant := there.statementsOf(q)
		for _, l := range list {
			owner, known := x.Table.Latest(l.Session)
			if !known || owner.Identity.Subject == "" {
				owner = session.Session{ID: l.Session, Identity: session.Identity{Issuer: l.Issuer, Subject: l.Subject}}
			}
			if x.Clock.Wall().Before(l.Until) && isMeant(&owner, l.RunningStatement) {
				a.add(l.RunningStatement)
			}
		}
		all[node] = a
	}
}
