// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
)

func (s *Server) drain(r *http.Request) (any, error) {
	var req api.DrainRequest
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}
	return s.cfg.Node.Drain(req, callerOf(r).Caller)
}
