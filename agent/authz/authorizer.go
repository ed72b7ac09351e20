// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/counter"
)

// refusalsLogged is how many refused requests are logged in a second.
const refusalsLogged = 20

// AuthorizerConfig of an Authorizer.
type AuthorizerConfig struct {
	Table *session.Table
	Clock session.Clock
	Log   *slog.Logger
	// Counts has the answers of policy engines, with a part for each service.
	Counts *counter.Set
	Agent  Agent
}

// Policy has the rules of the services, and their policy engines. A service with connectors may be called NAME.* in
// all fields, which leaves NAME to another service.
type Policy struct {
	Rules   map[string]Rule // by service
	Admins  []AdminRule
	Engines []opa.Config
	Node    string // the name of this node, for rules and engines
	// Web has the services whose requests go through BeginRequest. Only their rules can see requests.
	Web map[string]bool
	// Givers and Takers say who may give grants to others and to themselves. Their roles are the names of the grants.
	Givers, Takers []AdminRule
}

// Authorizer decides which connections may begin, and how long they may go on. It is safe for concurrent use.
// Prepare must be called first.
type Authorizer struct {
	AuthorizerConfig
	rules   atomic.Pointer[Set]
	admins  atomic.Pointer[adminRules]
	engines atomic.Pointer[opa.Engines]
	changes changes
	issued  *issued
	watches *watches

	requests   atomic.Pointer[requestPolicy]
	open       openRequests
	refusalLog *rate.Limiter

	wake chan struct{} // has room for one: due has sessions
	mu   sync.Mutex
	due  map[session.ID]bool // sessions whose connections have to be reviewed
}

// NewAuthorizer returns an Authorizer.
func NewAuthorizer(c AuthorizerConfig) *Authorizer {
	return &Authorizer{AuthorizerConfig: c, wake: make(chan struct{}, 1), due: map[session.ID]bool{},
		issued: new(issued), watches: newWatches(), refusalLog: rate.NewLimiter(refusalsLogged, refusalsLogged)}
}

// Prepare checks a policy, and returns a function that puts it into use. From then on, it decides about new
// connections. A Sweep applies it to the open ones.
func (a *Authorizer) Prepare(p Policy) (use func(), err error) {
	rules, err := newSet(p.Rules, p.Web, a.Clock.Wall)
	if err != nil {
		return nil, err
	}
	rules.node, rules.agent, rules.grantsOf = p.Node, a.Agent, a.Table.GrantsOf
	admins, err := compileAdminRules(p)
	if err != nil {
		return nil, err
	}

	configs := slices.Clone(p.Engines)
	for i, c := range configs {
		configs[i].Service = p.Rules[c.Service].key(c.Service)
		configs[i].OwnOnly = true
	}
	engines, err := opa.New(configs, p.Node, a.Clock, a.Counts)
	if err != nil {
		return nil, err
	}
	engines.Labels = a.Agent.Labels
	return func() {
		a.requests.Store(newRequestPolicy(rules, engines, a.requests.Load())) // first: rules may rely on it
		a.rules.Store(rules)
		a.admins.Store(admins)
		if old := a.engines.Swap(engines); old != nil {
			old.CloseIdle()
		}
		a.changes.note(a.Clock.Boot()) // connections that are being set up must not get in by the old policy
	}, nil
}

// Authorize implements proxy.Policy. It checks the rules first. Then it asks the engine of the service, within the timeout
// of the engine.
func (a *Authorizer) Authorize(s session.Session, service string, source netip.AddrPort) (decision string, err error) {
	if err := a.CheckRules(s, service, source); err != nil {
		return "", a.rules.Load().explainHours(err, s, service, source)
	}
	return a.ask(a.engines.Load(), opa.Question{Session: s, Service: service, Source: source})
}

// CheckRules is Authorize without the policy engines. It does not wait.
func (a *Authorizer) CheckRules(s session.Session, service string, source netip.AddrPort) error {
	return a.rules.Load().Authorize(s, service, source)
}

// CheckOpen is CheckRules for an open connection, which outlasts require.max_age.
func (a *Authorizer) CheckOpen(s session.Session, service string, source netip.AddrPort) error {
	return a.rules.Load().Reauthorize(s, service, source)
}

// Roles returns what the user of a session may administer from an address.
func (a *Authorizer) Roles(s session.Session, source netip.AddrPort) []string {
	return rolesOf(a.admins.Load().roles, a.adminInput(&s, source))
}

// GrantRights returns the names of the grants that the user of a session may give to others, and take.
func (a *Authorizer) GrantRights(s session.Session, source netip.AddrPort) (give, take []string) {
	rules := a.admins.Load()
	in := a.adminInput(&s, source)
	return rolesOf(rules.give, in), rolesOf(rules.take, in)
}

func (a *Authorizer) adminInput(s *session.Session, source netip.AddrPort) Input {
	return Input{Session: s, Node: a.rules.Load().node, Source: source.Addr(), Now: a.Clock.Wall()}
}

// Stale reports whether policy or the session has changed since the proxy began to authorize a connection. If so, the proxy must
// authorize it again.
func (a *Authorizer) Stale(c *session.Connection) bool { return a.changes.since(c.Session(), c.Since) }

// CloseIdle closes unused connections to policy engines.
func (a *Authorizer) CloseIdle() { a.engines.Load().CloseIdle() }

// EngineFailure returns why the policy engine of a service does not answer, or nil.
func (a *Authorizer) EngineFailure(service string) error {
	return a.engines.Load().Failure(a.rules.Load().keyOf(service))
}

// IsAdmin reports whether a session has a role.
func (a *Authorizer) IsAdmin(s session.Session, source netip.AddrPort) bool {
	return len(a.Roles(s, source)) > 0
}
