// SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func (s *Server) clearStatements(r *http.Request) (any, error) {
	var req api.ClearRequest
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}

	req.Reason = session.CleanMessage(req.Reason)
	switch {
	case len(req.Connections) == 0 || len(req.Connections) > api.MaxListed:
		return nil, badRequest(fmt.Sprintf("name between 1 and %d connections", api.MaxListed),
			"take their IDs from the report of the kill")
	case req.Reason == "":
		return nil, badRequest("a reason is needed for the audit trail", "say with --reason what you have checked")
	}
	return s.cfg.Work.ClearStatements(r.Context(), req, callerOf(r).Caller), nil
}
