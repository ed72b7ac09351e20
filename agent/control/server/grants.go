// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/session"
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
	if err := cmp.Or(checkName(req.Who), checkName(req.Issuer), checkName(req.Name)); err != nil {
		return nil, err
	}

	req.Reason = session.CleanMessage(req.Reason)
	switch {
	case req.Who == "" || req.Name == "":
		return nil, badRequest("a grant needs a person and a name", "set both")
	case req.Reason == "":
		return nil, badRequest("a grant needs a reason", "say why, for the audit trail")
	}
	return s.cfg.Grants.Give(r.Context(), req, callerOf(r).Caller)
}

func (s *Server) revoke(r *http.Request) (any, error) {
	var req api.RevokeRequest
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}
	if err := cmp.Or(checkName(req.ID), checkName(req.Who), checkName(req.Issuer), checkName(req.Name)); err != nil {
		return nil, err
	}

	req.Reason = session.CleanMessage(req.Reason)
	switch {
	case req.ID == "" && (req.Who == "" || req.Name == ""):
		return nil, badRequest("a revocation needs the ID of a grant, or a person and a grant's name",
			"list them with: curfew grants")
	case req.ID != "" && cmp.Or(req.Who, req.Issuer, req.Name) != "":
		return nil, badRequest("the ID of a grant cannot be combined with a person, an issuer or a name",
			"give only the ID to revoke one grant, or leave it out to revoke all of that name")
	}

	res, err := s.cfg.Grants.Revoke(r.Context(), req, callerOf(r).Caller)
	if err == nil && wantsReport(r) {
		return killreport.OfRevocation(res, ""), nil
	}
	return judged(res, res.Result.Verdict, killreport.RevocationDoubt), err
}
