// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
)

func (s *Server) drain(r *http.Request) (any, error) {
	var req api.DrainRequest
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}
	if s.cfg.Drain == nil {
		return nil, &api.Error{Code: api.CodeUnavailable, Message: "this agent cannot drain"}
	}
	return s.cfg.Drain(req, callerOf(r).Caller)
}

// Drain takes the node out of service, or puts it back.
func (c *Client) Drain(ctx context.Context, req api.DrainRequest) (res api.DrainResult, err error) {
	return res, c.post(ctx, "/v1/drain", req, &res)
}
