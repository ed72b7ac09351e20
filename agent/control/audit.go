// SPDX-License-Identifier: Apache-2.0

package control

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// audit returns records of the audit trail of all nodes. The parameters are the fields of api.AuditQuery.
func (s *Server) audit(r *http.Request) (any, error) {
	q := api.AuditQuery{Subject: r.FormValue("subject"), By: r.FormValue("by"), Person: strings.ToLower(r.FormValue("person")), Action: r.FormValue("action"), Service: r.FormValue("service"),
		Session: strings.ToLower(r.FormValue("session")), Limit: api.MaxAuditRecords}
	if q.Action != "" && !slices.Contains(api.AuditActions(), q.Action) { // an empty answer would look as if nothing had happened
		return nil, badRequest("there is no action "+strconv.Quote(q.Action), "choose one of: "+strings.Join(api.AuditActions(), ", "))
	}
	var err error
	if q.Service, q.Node, err = s.placeOf(q.Service, r.FormValue("node")); err != nil {
		return nil, err
	}
	if text := r.FormValue("since"); text != "" {
		if q.Since, err = time.Parse(time.RFC3339, text); err != nil {
			return nil, badRequest("since: want a time such as 2026-03-01T12:00:00Z", "")
		}
	}
	if text := r.FormValue("limit"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > api.MaxAuditRecords {
			return nil, badRequest("limit: want a number from 1 to "+strconv.Itoa(api.MaxAuditRecords), "")
		}
		q.Limit = n
	}

	found, err := s.cfg.Audit(r.Context(), q)
	for i := range found.Records {
		found.Records[i].Verdict = found.Records[i].Judged()
	}
	return found, err
}
