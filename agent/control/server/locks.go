// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Locks lists and lifts locks. Actor.Kill makes them. Its errors are like those of an Actor. Implementations are safe
// for concurrent use.
type Locks interface {
	Locks() []api.Lock
	// Unlock gets a request with exactly one selector.
	Unlock(ctx context.Context, req api.UnlockRequest, by api.Caller) (api.UnlockResult, error)
	// Near returns names of known users that resemble a name, or none if a user has the name.
	Near(name string) []string
}

func (s *Server) locks(*http.Request) (any, error) { return orEmpty(s.cfg.Locks.Locks()), nil }

func (s *Server) names(r *http.Request) (any, error) {
	return orEmpty(s.cfg.Locks.Near(r.FormValue("near"))), nil
}

func (s *Server) lock(r *http.Request) (any, error) {
	var req api.LockRequest
	blank, err := readSelectors(r, &req)
	if err != nil {
		return nil, err
	}
	if err := refuseBlank(blank, req.Subject != ""); err != nil {
		return nil, err
	}

	switch {
	case count(req.Subject, req.Group) != 1:
		return nil, badRequest("a lock needs either a subject or a group", "set one of them")
	case req.Reason == "":
		return nil, badRequest("a lock needs a reason", "give a reason for the user and for whoever lifts the lock")
	}
	return s.carryOut(r, req.Kill())
}

func (s *Server) unlock(r *http.Request) (any, error) {
	var req api.UnlockRequest
	blank, err := readSelectors(r, &req)
	if err != nil {
		return nil, err
	}
	if err := refuseBlank(blank, req.ID != "" || req.Subject != ""); err != nil {
		return nil, err
	}
	if count(req.ID, req.Subject, req.Group) != 1 {
		return nil, badRequest("an unlock needs exactly one of a lock ID, a subject, or a group",
			"list the locks with: curfew locks")
	}

	res, err := s.cfg.Locks.Unlock(r.Context(), req, callerOf(r).Caller)
	if err == nil && wantsReport(r) {
		return killreport.OfUnlock(res, res.Judged(), (*api.Lock).Target), nil
	}
	return judged(res, res.Verdict, killreport.UnlockDoubt), err
}

// checkLock returns an error if a kill asks for a lock that cannot be made.
func checkLock(req api.KillRequest) error {
	switch length := req.LockFor.Duration(); {
	case !req.Lock && length != 0:
		return badRequest("a lock duration is set, but lock isn't", "also set lock")
	case !req.Lock:
	case req.All || count(req.Service, req.Node, req.Where) > 0 || count(req.Session, req.Subject, req.Group) != 1:
		return badRequest("a lock needs exactly one session, subject, or group, and no other selector",
			"lock each user with: curfew lock --subject NAME --reason TEXT")
	case length < 0 || length >= session.MaxLifetime:
		return badRequest("a timed lock can last up to 365 days", "omit the duration to keep the lock until it's lifted")
	}
	return nil
}

// count returns the number of texts that are not empty.
func count(texts ...string) (n int) {
	for _, text := range texts {
		if text != "" {
			n++
		}
	}
	return n
}
