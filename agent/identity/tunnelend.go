// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// tunnelEnd needs no live session, because a node without news of a session must explain that, too. Only the client
// of a tunnel knows its ID.
func (h *Handler) tunnelEnd(r *http.Request, key session.Key) (int, any, error) {
	var request api.TunnelEndRequest
	if err := readJSON(r, &request); err != nil {
		return 0, nil, err
	}

	s, err := h.liveSessionOf(key)
	if err != nil {
		request.AllNodes = false // a stranger must not cause work at other nodes
	}

	return http.StatusOK, api.TunnelEnd{Why: h.cfg.Access.TunnelEnd(r.Context(), s.Identity, request)}, nil
}
