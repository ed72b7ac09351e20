// SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
)

func (s *Server) clearStatements(r *http.Request) (any, error) {
	var req api.ClearRequest
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}

	switch {
	case len(req.Connections) == 0 || len(req.Connections) > api.MaxListed:
		return nil, badRequest(fmt.Sprintf("specify between 1 and %d connections", api.MaxListed),
			"you can find their IDs in the kill report")
	case slices.Contains(req.Connections, 0):
		return nil, badRequest("a connection is null or 0", "you can find the IDs in the kill report")
	case req.Reason == "":
		return nil, badRequest("a reason is required for the audit log", "use --reason to say what you checked")
	}
	return s.cfg.Work.ClearStatements(r.Context(), req, callerOf(r).Caller), nil
}
