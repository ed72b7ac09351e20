// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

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
	answer := api.InputNoted{IdleTimeout: api.Seconds(s.IdleTimeout)}
	return http.StatusOK, answer, h.cfg.Access.NoteInput(s, report, sourceOf(r))
}
