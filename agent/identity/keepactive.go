// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"net/http"
	"net/netip"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// KeepActiveFunc counts a request as activity of a live session. Errors for the user are *api.Error.
type KeepActiveFunc func(s session.Session, req api.KeepActiveRequest, source netip.AddrPort) (api.KeptActive, error)

func (h *Handler) keepActive(r *http.Request, key session.Key) (int, any, error) {
	var req api.KeepActiveRequest
	if err := readJSON(r, &req); err != nil {
		return 0, nil, err
	}

	s, err := h.liveSessionOf(key)
	if err != nil {
		return 0, nil, err
	}
	if h.cfg.KeepActive == nil {
		return 0, nil, &api.Error{Code: api.CodeForbidden, Message: "this agent keeps no session active"}
	}

	answer, err := h.cfg.KeepActive(s, req, sourceOf(r))
	return http.StatusOK, answer, err
}
