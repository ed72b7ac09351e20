// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func (h *Handler) keepActive(r *http.Request, key session.Key) (int, any, error) {
	var req api.KeepActiveRequest
	if err := readJSON(r, &req); err != nil {
		return 0, nil, err
	}

	s, err := h.liveSessionOf(key)
	if err != nil {
		return 0, nil, err
	}
	answer, err := h.cfg.Access.KeepActive(s, req, sourceOf(r))
	return http.StatusOK, answer, err
}
