// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"context"
	"fmt"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// LostTunnelsFunc ends connections of a live session that its client has lost.
type LostTunnelsFunc func(context.Context, session.Session, api.LostTunnels) error

func (h *Handler) lostTunnels(r *http.Request, key session.Key) (int, any, error) {
	var lost api.LostTunnels
	if err := readJSON(r, &lost); err != nil {
		return 0, nil, err
	}
	if len(lost.Tunnels) > api.MaxLostTunnels {
		return 0, nil, &api.Error{Code: api.CodeBadRequest,
			Message: fmt.Sprintf("a request can name at most %d tunnels", api.MaxLostTunnels),
			Hint:    "send several requests"}
	}

	s, err := h.liveSessionOf(key)
	if err != nil {
		return 0, nil, err
	}

	if h.cfg.LostTunnels != nil && len(lost.Tunnels) > 0 {
		err = h.cfg.LostTunnels(r.Context(), s, lost)
	}
	return http.StatusOK, struct{}{}, err
}
