// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/control/dashboard"
	"github.com/curfew-proxy/curfew/agent/daemon/handover"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/identity/registry"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/agent/kill/signals"
	"github.com/curfew-proxy/curfew/internal/session"
)

func (p *proxyProcess) setUpControl() error {
	p.view = &control.TableView{Table: p.table, Clock: p.clock, AgentStatus: p.status,
		ConfiguredServices: func() []api.ServiceInfo { return p.fleet.Get().Services() }}
	streams := &signals.Admin{Signals: p.signals, URL: func() string { return p.config.Load().URL }}
	c := control.Config{View: p.view, Actor: operator{p.orders, p.cluster, p.createSession},
		Cluster: p.clusterControl(), Streams: streams, Owner: p.initial.Owner,
		Trials: p.newTrials(), KeepAlive: p.keepAlive,
		Locks: p.orders, Recorder: p.audit, Events: p.events, Metrics: p.metrics.Handler(), Log: p.log,
		Drain: p.orderDrain, Checks: p.newDoctor().Checks, Grants: p.newGrantKeeper(),
		Connectors: p.connectors(),
		Processes:  p.orders.Processes, Keep: p.recordKeep, Drill: p.newLeader().Drill, ClearStatements: p.orders.Clear,
		FindConnector: func(name, service string) (_, _ bool) { return p.fleet.Get().FindConnector(name, service) },
		SharesName:    func(node, service string) bool { return p.fleet.Get().SharesName(node, service) },
		HasNode:       func(name string) bool { return p.fleet.Get().Has(name) },
		Around:        func(h http.Handler) http.Handler { return p.handover.Handler(handover.Control, h) }}
	p.offerConnections(&c)
	p.offerSearch(&c)
	p.offerExplanations(&c)

	p.control = control.New(c)
	return nil
}

// operator implements control.Actor.
type operator struct {
	*kill.Executor
	cluster       *cluster.Node
	createSession func(req api.CreateSessionRequest, by api.Caller) (api.CreateSessionResult, error)
}

// Kill implements control.Actor.
func (o operator) Kill(ctx context.Context, req api.KillRequest, by api.Caller) (api.KillResult, error) {
	if err := o.cluster.Waiting(); err != nil {
		return api.KillResult{}, err
	}
	return o.Executor.Kill(ctx, req, by)
}

// CreateSession implements control.Actor.
func (o operator) CreateSession(_ context.Context, req api.CreateSessionRequest, by api.Caller) (api.CreateSessionResult, error) {
	return o.createSession(req, by)
}

func (p *proxyProcess) createSession(req api.CreateSessionRequest, by api.Caller) (api.CreateSessionResult, error) {
	s, err := p.registry.CreateByOperator(req, by)
	if err != nil {
		return api.CreateSessionResult{}, err
	}
	return api.CreateSessionResult{Session: p.view.Session(s, nil), CA: string(p.certs.gateway.Authorities()),
		Gateway: p.config.Load().gateway()}, nil
}

// administrators lets people who have signed in, and have a role, use the operators' API.
type administrators struct {
	signIn     *identity.Handler
	registry   *registry.Registry
	authorizer *authz.Authorizer
	touch      func(session.ID)
}

// handler serves the dashboard and the operators' API.
func (a *administrators) handler(operators *control.Server) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/v1/", operators.Remote(a.identify))
	page := dashboard.Handler()
	mux.Handle("/", page)
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		s, err := a.sessionOfRequest(r)
		if err != nil {
			http.Redirect(w, r, identity.EnterPath(api.PathAdmin), http.StatusSeeOther)
			return
		}
		a.noteAction(s, r)
		page.ServeHTTP(w, r)
	})
	versioned := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if api.CheckVersion(r.URL.Path) != nil {
			a.signIn.ServeHTTP(w, r) // it answers with that error
			return
		}
		mux.ServeHTTP(w, r)
	})
	return http.StripPrefix(strings.TrimSuffix(api.PathAdmin, "/"), versioned)
}

// identify returns the user who makes a request, with the roles of this moment. A node that admits no
// connections and no sign-ins obeys no administrator either: it may not know that the session was killed.
func (a *administrators) identify(r *http.Request) (api.Caller, error) {
	if err := a.registry.Ready(); err != nil {
		return api.Caller{}, err
	}
	s, err := a.sessionOfRequest(r)
	if err != nil {
		return api.Caller{}, err
	}
	a.noteAction(s, r)
	source, _ := netip.ParseAddrPort(r.RemoteAddr) // invalid: policy sees no address
	if at, ok := a.signIn.AuthTimeOf(r); ok {
		s.Identity.AuthTime = at
	}
	user := s.Identity.Names()
	caller := api.Caller{Name: auditName(user), Roles: a.authorizer.Roles(s, source), Source: source, User: &user}
	caller.MayGive, caller.MayTake = a.authorizer.GrantRights(s, source)
	return caller, nil
}

// noteAction records activity if an administrator has changed something, opened the page or run a command. The
// dashboard and "curfew top" poll with plain GET requests.
func (a *administrators) noteAction(s session.Session, r *http.Request) {
	if r.Method != http.MethodGet || r.Header.Get("Sec-Fetch-User") != "" || r.Header.Get("X-Curfew-Active") != "" {
		a.touch(s.ID)
	}
}

// sessionOfRequest returns the live session of the client key or the cookie of a request.
func (a *administrators) sessionOfRequest(r *http.Request) (session.Session, error) {
	key, ok := a.signIn.KeyOf(r)
	if !ok {
		return session.Session{}, &api.Error{Code: api.CodeUnauthenticated, Message: "nobody is signed in", Hint: "sign in first"}
	}
	s, err := a.registry.ByKey(key)
	var ended *session.EndedError
	switch {
	case errors.As(err, &ended):
		return s, &api.Error{Code: api.CodeUnauthenticated, Message: ended.Error(), Hint: "sign in again"}
	case errors.Is(err, session.ErrSuspended):
		return s, registry.Suspended(err)
	case errors.Is(err, session.ErrUnknownKey):
		return s, &api.Error{Code: api.CodeUnauthenticated, Message: "this session is not known here", Hint: "sign in again"}
	case err != nil:
		return s, fmt.Errorf("look up session: %w", err)
	}
	return s, nil
}

// auditName names a user so that people know who it is, and no two users have the same name.
func auditName(i session.Identity) string {
	if i.Verified().Email == "" || i.Email == i.Subject {
		return i.Subject
	}
	return fmt.Sprintf("%s (%s)", i.Email, i.Subject)
}

// askAboutConnections carries the queries of package control. That package is also part of the users' program, so it
// does not import the cluster's packages, and encodes the queries itself.
var askAboutConnections = fanout.Raw{Kind: fanout.KindConnections, Timeout: 3 * time.Second,
	WhileMoving: 8 * time.Second} // a command waits ten, and should still get the other nodes' lists

// offerConnections lets operators list the connections of all nodes, and lets other nodes list those of this one.
func (p *proxyProcess) offerConnections(c *control.Config) {
	askAboutConnections.Handle(p.fanout, func(_ context.Context, _ roster.ID, query []byte) ([]byte, error) {
		return control.AnswerConnections(p.view, query, fanout.MaxAnswer)
	})

	c.AskConnections = func(ctx context.Context, query []byte, use func(string, []byte) error) (silent, outdated []string) {
		return fanout.AskByName(ctx, p.fanout, askAboutConnections, p.fanout.Members.Others(), query, use)
	}
}
