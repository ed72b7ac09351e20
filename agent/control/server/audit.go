// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
)

// audit returns records of the audit trail of all nodes. The parameters are the fields of api.AuditQuery.
func (s *Server) audit(r *http.Request) (any, error) {
	q, err := s.auditQueryOf(r, api.MaxAuditRecords, s.placeOf)
	if err != nil {
		return nil, err
	}

	found, err := s.cfg.Search.Newest(r.Context(), q)
	addVerdicts(found.Records)
	return found, err
}

// auditQueryOf reads the parameters that all searches have. Limit is the default, and place is like placeOf.
func (s *Server) auditQueryOf(r *http.Request, limit int,
	place func(service, node string) (string, string, error)) (api.AuditQuery, error) {
	q := api.AuditQuery{
		Subject: r.FormValue("subject"), By: r.FormValue("by"), Person: strings.ToLower(r.FormValue("person")),
		Action: r.FormValue("action"), Service: strings.ToLower(r.FormValue("service")),
		Session: strings.ToLower(r.FormValue("session")), Limit: limit,
	}
	if q.Action != "" && !slices.Contains(api.AuditActions(), q.Action) { // an empty answer would look as if nothing had happened
		return q, badRequest("unknown action "+strconv.Quote(q.Action),
			"choose one of: "+strings.Join(api.AuditActions(), ", "))
	}
	var err error
	node := r.FormValue("node")
	namesHost := servicename.Host(q.Service) != ""
	if q.Service, q.Node, err = place(q.Service, node); err != nil {
		return q, err
	}
	q.OwnService = namesHost && servicename.Host(q.Service) == "" // the host is a node, whatever it serves today
	if q.OwnService {
		q.ServiceNode = q.Node
	}
	commands := []string{api.AuditGrant, api.AuditRevoke, api.AuditKill, api.AuditLock, api.AuditOrder}
	if q.OwnService && node == "" && (q.Action == "" || slices.Contains(commands, q.Action)) {
		q.Node = "" // the record is at the node that took the command
	}
	if q.Since, err = parseTime("since", r.FormValue("since")); err != nil {
		return q, err
	}
	if text := r.FormValue("limit"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > api.MaxAuditRecords {
			return q, badRequest("limit: expected a number from 1 to "+strconv.Itoa(api.MaxAuditRecords), "")
		}
		q.Limit = n
	}
	return q, nil
}

// parseTime reads the text of a parameter. An empty one is the zero time.
func parseTime(name, text string) (t time.Time, err error) {
	if text != "" && t.UnmarshalText([]byte(text)) != nil {
		return t, badRequest(name+": expected a time such as 2026-03-01T12:00:00Z", "")
	}
	return t, nil
}

// addVerdicts completes the kills of earlier releases.
func addVerdicts(records []api.AuditRecord) {
	for i := range records {
		records[i].Verdict = records[i].Judged()
	}
}
