// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

func (s *Server) checks(r *http.Request) (any, error) {
	if s.cfg.Checks == nil {
		return nil, &api.Error{Code: api.CodeUnavailable, Message: "this agent has no checks"}
	}
	return s.cfg.Checks(r.Context()), nil
}

// Checks has the agent try the files and servers that its configuration names, from inside its sandbox.
func (c *Client) Checks(ctx context.Context) (list []api.Check, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // logins at far servers take long
	defer cancel()
	return list, c.roundTrip(ctx, http.MethodGet, "/v1/checks", nil, &list)
}
