// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/session"
)

func (s *Server) kill(r *http.Request) (any, error) {
	var req api.KillRequest
	blank, err := readSelectors(r, &req)
	if err != nil {
		return nil, err
	}

	isSpecific := req.Subject != "" || req.Session != "" || req.Connection != 0 || req.All
	if err := refuseBlank(blank, isSpecific); err != nil {
		return nil, err
	}
	return s.carryOut(r, req)
}

// carryOut checks a kill and the roles for it, and carries it out.
func (s *Server) carryOut(r *http.Request, req api.KillRequest) (any, error) {
	req = cleanKill(req)
	if err := cmp.Or(checkConnection(req), checkLock(req), checkIssuer(req)); err != nil {
		return nil, err
	}
	if err := s.placeKill(&req); err != nil {
		return nil, err
	}
	switch {
	case req.SpareProcesses && (req.Lock || req.Connection != 0):
		return nil, badRequest("a lock always kills processes, and killing a single connection never does",
			"omit --spare-processes")
	case req.Empty():
		return nil, badRequest("nothing is selected",
			"specify a session, --subject, --group, --service, --node, or --where; --all kills everything")
	case req.All && req.Selectors() != api.KillRequest{All: true}:
		return nil, badRequest("all can't be combined with another selector", "drop one of them")
	case req.Session != "":
		found, err := s.find(req.Session)
		if err != nil {
			return nil, s.unlessElsewhere(err)
		}
		req.Session = found.ID.String()
	}
	if (req.All || req.Where != "") && !callerOf(r).May(api.AdminKillAll) {
		return nil, s.refuse(r, api.AdminKillAll)
	}

	res, err := s.cfg.Actor.Kill(r.Context(), req, callerOf(r).Caller)
	kill := killreport.Kill{Request: req, Result: res}
	switch {
	case err != nil:
		return nil, err
	case wantsReport(r):
		return s.reportKill(kill, callerOf(r).User), nil
	case res.Verdict != nil && !res.Verdict.Over:
		return kill.Response(), nil
	}
	return res, nil
}

// cleanKill removes the spaces around names, which would make a kill miss.
func cleanKill(req api.KillRequest) api.KillRequest {
	req.Session = session.TrimName(req.Session)
	req.Group = session.TrimName(req.Group)
	req.Service = session.TrimName(req.Service)
	req.Node = session.TrimName(req.Node)
	if req.Issuer == "" { // otherwise the subject is exact
		req.Subject = session.TrimName(req.Subject)
	}
	return req
}

// checkConnection returns an error if the kill of a connection asks for more.
func checkConnection(req api.KillRequest) error {
	alone := req.Selectors() == api.KillRequest{Connection: req.Connection, Node: req.Node}
	if req.Connection != 0 && (!alone || req.Lock || req.NoWait) {
		return badRequest("a connection can only be combined with its node",
			"omit the other selectors, --lock, and --no-wait, or omit --connection to terminate whole sessions")
	}
	return nil
}

// checkIssuer returns an error if a kill has an issuer, but does not name exactly one user.
func checkIssuer(req api.KillRequest) error {
	onlyUser := req.Subject != "" && req.Selectors() == api.KillRequest{Issuer: req.Issuer, Subject: req.Subject}
	if req.Issuer != "" && (!onlyUser || req.Lock) {
		return badRequest("an issuer requires a subject, and can't be combined with another "+
			"selector or a lock", "to lock one user, specify a session")
	}

	// These two aren't trimmed, and control characters have other meanings in cutoffs.
	if req.Issuer != "" && strings.ContainsFunc(req.Issuer+req.Subject, unicode.IsControl) {
		return badRequest("the issuer or the subject contains control characters", "copy them from: curfew sessions")
	}
	return nil
}

func (s *Server) create(r *http.Request) (any, error) {
	var req api.CreateSessionRequest
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}
	switch {
	case req.Subject == "" || strings.ContainsFunc(req.Subject, unicode.IsControl):
		return nil, badRequest("a session needs a subject without control characters", "specify the user or machine")
	case slices.ContainsFunc(req.Groups, session.IsBlank):
		return nil, badRequest("a group is null or blank", "name the group, or omit it")
	case req.TTL <= 0 || req.Idle < 0:
		return nil, badRequest("a session needs a time to live greater than zero", "set one, such as 1h")
	case slices.ContainsFunc(req.BindAddrs, func(a netip.Addr) bool { return !a.IsValid() || a.IsUnspecified() }):
		return nil, badRequest("an address to bind is empty", "specify the address that connections will come from")
	case req.Key.IsZero():
		return nil, badRequest("a session needs a client key", "send the SHA-256 of the key's SubjectPublicKeyInfo")
	}
	return s.cfg.Actor.CreateSession(r.Context(), req, callerOf(r).Caller)
}
