// SPDX-License-Identifier: Apache-2.0

// Package explain tells administrators who may connect to a service and why a user may not. Each node that serves the
// service responds for itself. Package authz evaluates the rules, and this package adds sessions, locks, and the node's
// state. It must not modify any session, lock, record, or connection.
//
// Its queries bypass the policy engine cache, so a real connection may still be allowed by an earlier decision. If no
// source address is given, it tries the session's newest connection on this node, then the bound address, then a
// connection on another node. For a user with no live session, it uses the claims from the last one.
package explain

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

const (
	// workTimeout limits the work of one node on one question.
	workTimeout = 5 * time.Second
	// askTimeout limits the wait for other nodes.
	askTimeout = workTimeout + 2*time.Second
	// maxAtOnce is how many questions a node works on at the same time.
	maxAtOnce = 4
	// stillNow is how far in the past the time of a question may be. Clocks differ, and forms have no seconds.
	stillNow = 2 * time.Minute
)

// Agent knows what the other parts of this node know.
type Agent interface {
	// Services returns those of all nodes.
	Services() []api.ServiceInfo
	// HasOffer reports whether a member has published its services yet.
	HasOffer(roster.ID) bool
	// Admit returns an error if this node refuses all connections to a service.
	Admit(service string) error
	// ConnectorReady reports whether a connector is connected to this node.
	ConnectorReady(name string) bool
	// Near returns names of users that resemble a name.
	Near(name string) []string
	// WayAround says where the server of a service listens. It takes a second at most.
	WayAround(context.Context, *config.Service) api.WayAround
}

// Config of an Explainer.
type Config struct {
	Fanout     *fanout.Fanout
	Table      *session.Table
	Clock      session.Clock
	Authorizer *authz.Authorizer
	Settings   *settings.Live
	Agent      Agent
}

// Explainer answers questions about access. It is safe for concurrent use.
type Explainer struct {
	Config
	node  string        // the name of this one
	turns chan struct{} // holds one element for each question that this node works on
}

// New returns an Explainer, and registers its handler.
func New(c Config) *Explainer {
	x := &Explainer{Config: c, node: c.Fanout.Members.Self().Name, turns: make(chan struct{}, maxAtOnce)}
	askToExplain.Handle(c.Fanout, func(ctx context.Context, _ roster.ID, q question) (api.NodeExplanation, error) {
		return x.explainHere(ctx, q)
	})
	return x
}

// Explain asks the nodes that serve a service. Mistakes in the query are an *api.Error.
func (x *Explainer) Explain(ctx context.Context, q api.ExplainQuery) (api.Explanation, error) {
	service, err := x.find(q.Service)
	if err != nil {
		return api.Explanation{}, err
	}
	if q.Path != "" && service.Protocol != config.ProtocolHTTP && service.Protocol != api.ProtocolKubernetes {
		return api.Explanation{}, &api.Error{Code: api.CodeBadRequest, Hint: "omit the request",
			Message: service.Name + " is not a web application, so its rule doesn't see requests"}
	}
	if !q.At.IsZero() && x.Clock.Wall().Sub(q.At) > stillNow {
		return api.Explanation{}, &api.Error{Code: api.CodeBadRequest,
			Message: "that time is in the past, and the current rules and sessions don't apply to it",
			Hint: "to see who was connected, run this with --since and --until: curfew audit accesses --service " +
				shell.Quote(service.Name)}
	}

	q.Service = service.Name
	e, err := x.askNodes(ctx, q, service.Nodes)
	if err != nil || q.Subject == "" {
		return e, err
	}

	knowsPerson := func(n api.NodeExplanation) bool { return len(n.Access)+n.Omitted > 0 }
	if complete(&e) && !slices.ContainsFunc(e.Nodes, knowsPerson) {
		return e, x.unknownPerson(q.Subject)
	}
	e.Answer = sumUp(&e)
	return e, nil
}

// find returns a service with the nodes to ask. NAME.NODE also selects one replica.
func (x *Explainer) find(wanted string) (api.ServiceInfo, error) {
	all := x.Agent.Services()
	for _, s := range all {
		if strings.EqualFold(s.Name, wanted) {
			return s, nil
		}
	}

	name, node := api.SplitService(strings.ToLower(wanted))
	var near, ofConnectors []string
	for _, s := range all {
		plain, host := api.SplitService(s.Name)
		replica := slices.IndexFunc(s.Nodes, func(n string) bool { return strings.EqualFold(n, node) })
		switch {
		case s.Name == name && replica >= 0:
			s.Nodes = []string{s.Nodes[replica]}
			return s, nil
		case plain == name && node == "" && s.Connector == "" && strings.EqualFold(host, x.node):
			return s, nil
		case plain == name && s.Connector != "":
			ofConnectors = append(ofConnectors, s.Name)
		case listing.Distance(name, plain) <= min(len(name)/4+1, 3):
			near = append(near, s.Name)
		}
	}

	if own, _ := x.Settings.Load().FindService(name); len(ofConnectors) > 0 || own != nil && own.Connectors != nil {
		return api.ServiceInfo{}, needsConnector(name, ofConnectors)
	}
	return api.ServiceInfo{}, notFound(fmt.Sprintf("no service named %q", wanted), near, "list them with: curfew services")
}

// needsConnector is the error for a service of connectors without the name of one that has it.
func needsConnector(service string, names []string) error {
	message := service + " has one instance per connector"
	if len(names) == 0 {
		return notFound(message+
			", and no connector with matching labels has joined", nil, "list them with: curfew connectors")
	}
	return notFound(message+": "+listing.FirstFew(names, ", "), nil,
		"specify one of them: curfew explain "+shell.Quote(names[0]))
}

// unknownPerson is the error for a name that no node knows.
func (x *Explainer) unknownPerson(name string) error {
	err := notFound(fmt.Sprintf("no one named %q signed in recently, and no lock has that name", name),
		x.Agent.Near(name), "rules need the claims from a sign-in: have the user run curfew login, then try again")
	err.Hint += "; if a sign-in was refused, see why: curfew audit --action refusal --subject " + shell.Quote(name)
	return err
}

func notFound(message string, near []string, hint string) *api.Error {
	if len(near) > 0 {
		hint = "did you mean: " + listing.FirstFew(near, ", ")
	}
	return &api.Error{Code: api.CodeNotFound, Message: message, Hint: hint}
}

// rank orders the answers about a person's sessions. The best one counts, because one session is enough to connect.
var rank = map[string]int{api.AccessRefused: 1, api.AccessUnknown: 2, api.AccessAllowed: 3}

type person struct{ issuer, subject string }

// complete reports whether a node runs that serves the service, and all such nodes have answered.
func complete(e *api.Explanation) bool { return len(e.Nodes) > 0 && len(e.Silent)+len(e.Outdated) == 0 }

// sumUp returns the answer on which all nodes agree, for all people who have the name.
func sumUp(e *api.Explanation) string {
	answers := map[string]bool{api.AccessUnknown: !complete(e)}
	for _, n := range e.Nodes {
		best := map[person]string{}
		for _, a := range n.Access {
			if who := (person{a.Issuer, a.Subject}); rank[a.Answer] > rank[best[who]] {
				best[who] = a.Answer
			}
		}
		if len(best) == 0 { // no session of the person has reached this node
			best[person{}] = api.AccessRefused
		}

		for _, answer := range best {
			if n.Omitted > 0 && answer != api.AccessAllowed {
				answer = api.AccessUnknown
			}
			answers[answer] = true
		}
	}

	switch {
	case answers[api.AccessAllowed] && answers[api.AccessRefused]:
		return api.AccessMixed
	case answers[api.AccessUnknown]:
		return api.AccessUnknown
	case answers[api.AccessAllowed]:
		return api.AccessAllowed
	}
	return api.AccessRefused
}
