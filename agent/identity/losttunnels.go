// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"fmt"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func (h *Handler) lostTunnels(r *http.Request, key session.Key) (int, any, error) {
	var lost api.LostTunnels
	if err := readJSON(r, &lost); err != nil {
		return 0, nil, err
	}
	if len(lost.Tunnels) > api.MaxLostTunnels {
		return 0, nil, &api.Error{Code: api.CodeBadRequest,
			Message: fmt.Sprintf("a request can list at most %d tunnels", api.MaxLostTunnels),
			Hint:    "split it into multiple requests"}
	}

	s, err := h.liveSessionOf(key)
	if err != nil {
		return 0, nil, err
	}

	if len(lost.Tunnels) > 0 {
		err = h.cfg.Access.EndLostTunnels(r.Context(), s, lost)
	}
	return http.StatusOK, struct{}{}, err
}
