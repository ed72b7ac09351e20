// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
)

// Grants lists, gives and revokes grants. It decides itself what a caller may do. Its errors are like those of an Actor.
// Implementations are safe for concurrent use.
type Grants interface {
	List(by api.Caller) []api.Grant
	Give(ctx context.Context, req api.GrantRequest, by api.Caller) (api.GrantResult, error)
	Revoke(ctx context.Context, req api.RevokeRequest, by api.Caller) (api.RevokeResult, error)
}

func (s *Server) grants(r *http.Request) (any, error) {
	return orEmpty(s.cfg.Grants.List(callerOf(r).Caller)), nil
}

func (s *Server) grant(r *http.Request) (any, error) {
	var req api.GrantRequest
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}

	switch {
	case req.Who == "" || req.Name == "":
		return nil, badRequest("a grant needs a user and a name", "set both")
	case req.Reason == "":
		return nil, badRequest("a grant needs a reason", "give a reason for the audit log")
	}
	return s.cfg.Grants.Give(r.Context(), req, callerOf(r).Caller)
}

func (s *Server) revoke(r *http.Request) (any, error) {
	var req api.RevokeRequest
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}

	switch {
	case req.ID == "" && (req.Who == "" || req.Name == ""):
		return nil, badRequest("a revocation needs either a grant ID or a user and a grant name",
			"list them with: curfew grants")
	case req.ID != "" && cmp.Or(req.Who, req.Issuer, req.Name) != "":
		return nil, badRequest("a grant ID can't be combined with a user, issuer, or name",
			"give only the ID to revoke one grant, or omit it to revoke all grants with that name")
	}

	res, err := s.cfg.Grants.Revoke(r.Context(), req, callerOf(r).Caller)
	if err == nil && wantsReport(r) {
		return killreport.OfRevocation(res, ""), nil
	}
	return judged(res, res.Result.Verdict, killreport.RevocationDoubt), err
}
