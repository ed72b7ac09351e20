// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
)

// defaultPage is the size of a page if the request has no limit.
const defaultPage = 1000

// Search reads the audit trails of all nodes. Its errors are like those of an Actor. Implementations are safe for
// concurrent use.
type Search interface {
	// Newest returns the newest records, without pages.
	Newest(context.Context, api.AuditQuery) (api.AuditResult, error)
	Records(context.Context, api.AuditSearch) (api.AuditPage, error)
	Accesses(context.Context, api.AuditSearch) (api.AccessPage, error)
	// WasRemoved reports whether a node with a name was removed from the cluster.
	WasRemoved(node string) bool
}

func (s *Server) auditRecords(r *http.Request) (any, error) {
	q, err := s.searchOf(r)
	if err != nil {
		return nil, err
	}

	page, err := s.cfg.Search.Records(r.Context(), q)
	addVerdicts(page.Records)
	if wantsReport(r) {
		return killreport.DescribePage(page), err
	}
	return page, err
}

func (s *Server) auditAccesses(r *http.Request) (any, error) {
	q, err := s.searchOf(r)
	if err != nil {
		return nil, err
	}
	if cmp.Or(q.Action, q.By, q.Session) != "" {
		return nil, badRequest("accesses can't be filtered by action, by, or session",
			"use subject, person, service, or node")
	}

	q.Node = cmp.Or(q.Node, q.ServiceNode) // no other node has accesses to that service
	return s.cfg.Search.Accesses(r.Context(), q)
}

// searchOf reads the parameters of a request, which are the fields of api.AuditSearch.
func (s *Server) searchOf(r *http.Request) (q api.AuditSearch, err error) {
	q.Cursor = r.FormValue("cursor")
	q.AuditQuery, err = s.auditQueryOf(r, defaultPage, s.placeInPast)
	if err != nil {
		return q, err
	}

	q.Until, err = parseTime("until", r.FormValue("until"))
	if err == nil && !q.Until.IsZero() && !q.Until.After(q.Since) {
		err = badRequest("until must be after since", "until is the first instant after the period")
	}
	return q, err
}

// placeInPast is placeOf, but it also knows removed nodes. The search then says that their records are missing.
func (s *Server) placeInPast(name, node string) (string, string, error) {
	placed, placedNode, err := s.placeOf(name, node)

	service, named := api.SplitService(name)
	if host := cmp.Or(node, named); err != nil && s.cfg.Search.WasRemoved(host) {
		return service, host, nil
	}
	return placed, placedNode, err
}
