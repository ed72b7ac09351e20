// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"net/http"
	"net/netip"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// InputFunc counts the input at a user's computer as activity of a live session. Errors for the user are *api.Error.
type InputFunc func(s session.Session, report api.InputReport, source netip.AddrPort) error

func (h *Handler) input(r *http.Request, key session.Key) (int, any, error) {
	var report api.InputReport
	if err := readJSON(r, &report); err != nil {
		return 0, nil, err
	}
	if report.Age < 0 {
		return 0, nil, &api.Error{Code: api.CodeBadRequest, Message: "age_seconds is negative",
			Hint: "send the time since the last input"}
	}

	s, err := h.liveSessionOf(key)
	if err != nil {
		return 0, nil, err
	}
	if h.cfg.Input == nil {
		return 0, nil, &api.Error{Code: api.CodeForbidden, Message: "this agent takes no reports of input"}
	}

	answer := api.InputNoted{IdleTimeout: api.Seconds(s.IdleTimeout)}
	return http.StatusOK, answer, h.cfg.Input(s, report, sourceOf(r))
}
