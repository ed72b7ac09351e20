// SPDX-License-Identifier: Apache-2.0

package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/bearer"
	"github.com/curfew-proxy/curfew/internal/session"
)

// roleRoot is the role of root on the host. Nobody else can have it.
const roleRoot = "root"

// recheckInterval is how often the roles of a person who follows a stream are checked.
const recheckInterval = time.Second

// root is the caller on the control socket.
var root = caller{Name: "root@control", Roles: append(api.AdminRoles(), roleRoot)}

// caller makes a request.
type caller struct {
	api.Caller
	recheck func() (api.Caller, error) // returns the roles of the moment; nil: they do not change
}

type callerKey struct{}

func withCaller(r *http.Request, c caller) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), callerKey{}, c))
}

func callerOf(r *http.Request) caller {
	c, _ := r.Context().Value(callerKey{}).(caller) // without one, it has no role
	return c
}

// needs returns a handler that refuses callers without a role. An empty role lets all callers pass.
func (s *Server) needs(role string, next http.HandlerFunc) http.HandlerFunc {
	passes := func(c caller) bool { return role == "" || c.May(role) }

	return func(w http.ResponseWriter, r *http.Request) {
		c := callerOf(r)
		if passes(c) && c.recheck != nil {
			// A client can hold its body back until it has lost its session or its role. So it is identified again.
			err := receiveBody(w, r)
			if err == nil {
				c.Caller, err = c.recheck()
			}
			if err != nil {
				writeCallerError(w, r, err)
				return
			}
			r = withCaller(r, c)
		}
		if !passes(c) {
			writeError(w, s.refuse(r, role))
			return
		}
		next(w, r)
	}
}

// writeCallerError is writeError for an error that can come from identifying the caller.
func writeCallerError(w http.ResponseWriter, r *http.Request, err error) {
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeUnauthenticated {
		bearer.Challenge(w, r)
	}
	writeError(w, err)
}

// receiveBody reads the whole body of a request into memory, so that no later read waits for the client.
func receiveBody(w http.ResponseWriter, r *http.Request) error {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if err != nil {
		return unreadable(err)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	return nil
}

// refuse records that the caller of a request lacks a role, and returns the error for the caller.
func (s *Server) refuse(r *http.Request, role string) *api.Error {
	c := callerOf(r).Caller
	s.cfg.Recorder.RoleMissing(c, role, r.Pattern)
	e := &api.Error{Code: api.CodeForbidden,
		Hint: "an administrator can assign roles in the admins section of the configuration"}
	switch {
	case len(c.Roles) == 0:
		e.Message = c.Name + " isn't allowed to administer this agent"
	case role == roleRoot:
		e.Message, e.Hint = "only root on the agent's host can do this", "run the command on that host, without --agent"
	default:
		e.Message = fmt.Sprintf("this requires the %s role, but %s has: %s", role, c.Name, strings.Join(c.Roles, ", "))
	}
	if role != roleRoot && c.User != nil && c.User.HasUnverifiedEmail() {
		e.Hint += "; " + session.ErrUnverifiedEmail.Error()
	}
	return e
}

// whileAllowed returns a context that ends when the caller loses a role. The caller of whileAllowed must call stop.
func (c caller) whileAllowed(ctx context.Context, role string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	if c.recheck == nil {
		return ctx, cancel
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer cancel()
		tick := time.NewTicker(recheckInterval)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if now, err := c.recheck(); err != nil || !now.May(role) {
				return
			}
		}
	}()
	return ctx, func() { cancel(); <-done }
}

// Remote returns a handler that serves the API to people over the network. Identify returns who makes a request, and their roles of the
// moment. Its errors are *api.Error.
func (s *Server) Remote(identify func(*http.Request) (api.Caller, error)) http.Handler {
	crossOrigin := http.NewCrossOriginProtection() // browsers send the cookie with requests of other sites, too
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		if err := crossOrigin.Check(r); err != nil {
			writeError(w, &api.Error{Code: api.CodeForbidden, Message: err.Error()})
			return
		}
		who, err := identify(r)
		if err != nil {
			writeCallerError(w, r, err)
			return
		}
		s.mux.ServeHTTP(w, withCaller(r, caller{who, func() (api.Caller, error) { return identify(r) }}))
	})
}
