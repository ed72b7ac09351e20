// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/control/dashboard"
	"github.com/curfew-proxy/curfew/agent/control/server"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/identity/machine"
	"github.com/curfew-proxy/curfew/agent/identity/registry"
	"github.com/curfew-proxy/curfew/internal/net/bearer"
	"github.com/curfew-proxy/curfew/internal/session"
)

// administrators identifies the callers of the administration API: users who signed in, and programs with a bearer token.
type administrators struct {
	signIn     *identity.Handler
	machines   *machine.Authenticator
	registry   *registry.Registry
	authorizer *authz.Authorizer
	table      *session.Table
	clock      session.Clock
}

// handler serves the dashboard and the operators' API.
func (a *administrators) handler(operators *server.Server) http.Handler {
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

	source, _ := netip.ParseAddrPort(r.RemoteAddr) // invalid: policy sees no address
	s, err := a.authenticate(r, source.Addr())
	if err != nil {
		return api.Caller{}, err
	}

	user := s.Identity.Names()
	caller := api.Caller{Name: auditName(user), Roles: a.authorizer.Roles(s, source), Source: source, User: &user}
	caller.MayGive, caller.MayTake = a.authorizer.GrantRights(s, source)
	return caller, nil
}

// authenticate returns the session that the rules judge. A program's session exists only for this purpose, and isn't
// stored. A request with a bearer token never falls back on a cookie or a client key.
func (a *administrators) authenticate(r *http.Request, source netip.Addr) (session.Session, error) {
	if token, isBearer := bearer.Token(r); isBearer {
		program, err := a.machines.Identify(r.Context(), source, token)
		now := a.clock.Wall()
		return session.Session{Identity: program, Method: session.MethodBearer, Created: now, Deadline: now}, err
	}

	s, err := a.sessionOfRequest(r)
	if err != nil {
		return s, err
	}
	a.noteAction(s, r)
	if at, ok := a.signIn.AuthTimeOf(r); ok {
		s.Identity.AuthTime = at
	}
	return s, nil
}

// noteAction records activity if an administrator has changed something, opened the page or run a command. The
// dashboard and "curfew top" poll with plain GET requests.
func (a *administrators) noteAction(s session.Session, r *http.Request) {
	if r.Method != http.MethodGet || r.Header.Get("Sec-Fetch-User") != "" || r.Header.Get(api.HeaderActive) != "" {
		a.table.Touch(s.ID, a.clock.Boot())
	}
}

// sessionOfRequest returns the live session of the client key or the cookie of a request.
func (a *administrators) sessionOfRequest(r *http.Request) (session.Session, error) {
	key, ok := a.signIn.KeyOf(r)
	if !ok {
		return session.Session{}, &api.Error{Code: api.CodeUnauthenticated, Message: "not signed in",
			Hint: "sign in first, or send an Authorization: Bearer TOKEN header"}
	}
	s, err := a.registry.ByKey(key)
	var ended *session.EndedError
	switch {
	case errors.As(err, &ended):
		return s, &api.Error{Code: api.CodeUnauthenticated, Message: ended.Error(), Hint: "sign in again"}
	case errors.Is(err, session.ErrSuspended):
		return s, registry.Suspended(err)
	case errors.Is(err, session.ErrUnknownKey):
		return s, &api.Error{Code: api.CodeUnauthenticated, Message: "unknown session", Hint: "sign in again"}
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
