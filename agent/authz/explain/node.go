// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Limits of one node's answer.
const (
	maxSessions    = 20   // of one name
	maxPeople      = 1000 // in a list
	sessionsAtOnce = 4    // with 8 accounts at a time each, they fit into an engine's room for requests
)

// inquiry is one question at a node that serves the service.
type inquiry struct {
	*Explainer
	query   question
	at      time.Time
	service *config.Service
	name    string // of the service, for policy
	trial   *authz.Trial
	// gates has the conditions that are the same for all sessions.
	gates []gate
}

// gate is a condition outside the rules, with the refusal that it causes.
type gate struct {
	api.Condition
	err error
}

func newGate(kind, text string, err error) gate {
	g := gate{Kind: kind, Text: text, Result: api.ConditionTrue, err: err}
	if err != nil {
		g.Result = api.ConditionFalse
		g.Detail = authz.Why(err)
	}
	return g
}

// explainHere returns the answer of this node.
func (x *Explainer) explainHere(ctx context.Context, q question) (api.NodeExplanation, error) {
	ctx, cancel := context.WithTimeout(ctx, workTimeout)
	defer cancel()

	select {
	case x.turns <- struct{}{}:
		defer func() { <-x.turns }()
	case <-ctx.Done():
		return api.NodeExplanation{}, &api.Error{Code: api.CodeTooMany, Hint: "try again in a moment",
			Message: x.node + " is busy with other explanations"}
	}

	in := &inquiry{Explainer: x, query: q, at: cmp.Or(q.At, x.Clock.Wall())}
	in.service, in.name = x.Settings.Load().FindService(q.Service)
	if in.service == nil {
		return api.NodeExplanation{}, notFound(fmt.Sprintf("%s has no service named %q", x.node, q.Service), nil,
			"list them with: curfew services")
	}

	var request *authz.Request
	if q.Path != "" {
		request = &authz.Request{Method: q.Method, Path: q.Path}
	}
	in.trial = x.Authorizer.Trial(ctx, in.name, request, in.at)
	in.gates = in.nodeGates()

	around := x.Agent.WayAround(ctx, in.service) // first, because policy engines can use up the time
	answer := in.named
	if q.Subject == "" {
		answer = in.everybody
	}

	n := answer(ctx)
	n.WayAround = around
	return n, nil
}

// nodeGates returns the conditions about this node that are worth showing.
func (in *inquiry) nodeGates() (list []gate) {
	if err := in.Agent.Admit(in.name); err != nil || in.service.Partition == config.PartitionStrict {
		list = append(list, newGate("node", in.node+" accepts connections to the service", err))
	}

	if limit := in.service.MaxConnections; limit > 0 {
		var err error
		open := in.Table.ByService()[in.name]
		if open >= limit {
			err = session.Refuse(session.ReasonTooMany, fmt.Errorf("the service reached its limit of %d", open))
		}
		text := fmt.Sprintf("the service is below its connection limit (max_connections: %d)", limit)
		list = append(list, newGate("max_connections", text, err))
	}
	return list
}

// named explains the sessions of the people whom the subject means, the newest first.
func (in *inquiry) named(ctx context.Context) api.NodeExplanation {
	n := api.NodeExplanation{Node: in.node, Access: []api.SessionAccess{}}
	name := in.query.Subject

	var live []session.ID
	signedIn := map[person]bool{}
	last := map[person]session.Session{}
	for _, e := range slices.Backward(in.Table.Select(session.Selector{Subject: name}, true)) {
		who := person{e.Session.Identity.Issuer, e.Session.Identity.Subject}
		if e.Session.Ended == nil {
			live = append(live, e.Session.ID)
			signedIn[who] = true
		} else if last[who].Ended == nil {
			last[who] = e.Session
		}
	}

	first := live[:min(len(live), maxSessions)]
	answers := map[session.ID]api.SessionAccess{}
	n.Omitted = len(live) - len(first) + in.judgeAll(ctx, first, func(a api.SessionAccess) { answers[a.Session] = a })
	for _, id := range first {
		if a, judged := answers[id]; judged {
			n.Access = append(n.Access, a)
		}
	}

	people, _ := in.Table.Resolve(session.Match{Name: name})
	if stranger := (session.Identity{Subject: name, UserName: name, Email: name}); len(people) == 0 {
		if _, locked := in.Table.LockOf(stranger, in.at); locked {
			people = append(people, stranger)
		}
	}
	for _, user := range people[:min(len(people), maxSessions)] {
		if who := (person{user.Issuer, user.Subject}); !signedIn[who] {
			n.Access = append(n.Access, in.withoutSession(user, last[who]))
		}
	}
	return n
}

// everybody lists the people who are not refused, each with the best of their sessions.
func (in *inquiry) everybody(ctx context.Context) api.NodeExplanation {
	n := api.NodeExplanation{Node: in.node, Access: []api.SessionAccess{}}

	listed := map[person]api.SessionAccess{}
	refused := map[person]bool{}
	overflow := 0
	n.Omitted = in.judgeAll(ctx, in.Table.SelectIDs(session.Selector{All: true}), func(a api.SessionAccess) {
		who := person{a.Issuer, a.Subject}
		known, isListed := listed[who]
		switch {
		case a.Answer == api.AccessRefused:
			refused[who] = true
		case !isListed && len(listed) == maxPeople:
			overflow++
		case !isListed || better(&a, &known):
			listed[who] = a
		}
	})
	n.Omitted += overflow

	maps.DeleteFunc(refused, func(who person, _ bool) bool { return listed[who].Answer != "" })
	n.Refused = len(refused)
	n.Access = slices.AppendSeq(n.Access, maps.Values(listed))
	slices.SortFunc(n.Access, func(a, b api.SessionAccess) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Issuer, b.Issuer), cmp.Compare(a.Subject, b.Subject))
	})
	return n
}

// better compares two sessions of a person that are not refused.
func better(a, b *api.SessionAccess) bool {
	switch {
	case a.Answer != b.Answer:
		return rank[a.Answer] > rank[b.Answer]
	case len(a.Accounts) != len(b.Accounts):
		return len(a.Accounts) > len(b.Accounts)
	}
	return len(a.Limits) > 0 && len(b.Limits) > 0 && a.Limits[0].At.After(b.Limits[0].At)
}

// judgeAll calls use for one session after the other, in any order. It returns how many were left when ctx was done.
func (in *inquiry) judgeAll(ctx context.Context, ids []session.ID, use func(api.SessionAccess)) (left int) {
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(sessionsAtOnce)

	left = len(ids)
	for _, id := range ids {
		if ctx.Err() != nil {
			break
		}

		group.Go(func() error {
			a, found := in.judge(id)

			mu.Lock()
			defer mu.Unlock()
			left--
			if found {
				use(a)
			}
			return nil
		})
	}
	_ = group.Wait() // no function returns an error
	return left
}
