// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Trials runs sign-ins that make no session: see api.Trial. The caller gets an *api.Error unchanged. Implementations
// are safe for concurrent use.
type Trials interface {
	BeginTrial(req api.TrialRequest) (api.Trial, error)
	Trial(id string) (api.Trial, error)
}

func (s *Server) beginTrial(r *http.Request) (any, error) {
	var req api.TrialRequest
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}
	return s.cfg.Trials.BeginTrial(req)
}

func (s *Server) trial(r *http.Request) (any, error) {
	return s.cfg.Trials.Trial(r.PathValue("id"))
}
