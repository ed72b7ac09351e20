// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"errors"
	"net/http"
	"net/netip"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// refusal takes the report of a client that has refused a service itself. The answer does not tell whether the service
// exists.
func (h *Handler) refusal(r *http.Request, key session.Key) (int, any, error) {
	var report api.RefusalReport
	if err := readJSON(r, &report); err != nil {
		return 0, nil, err
	}

	s, err := h.liveSessionOf(key)
	if err != nil {
		return 0, nil, err
	}

	h.cfg.Access.RecordRefusal(s, report.Service, sourceOf(r), nil)
	return http.StatusOK, struct{}{}, nil
}

// certificateRefused records the error of Access.SignSSH, if policy has caused it.
func (h *Handler) certificateRefused(s session.Session, service string, source netip.AddrPort, err error) {
	e, ok := errors.AsType[*api.Error](err)
	if !ok {
		return
	}

	why := errors.New("no SSH certificate")
	switch e.Code {
	case api.CodeForbidden:
		h.cfg.Access.RecordRefusal(s, service, source, session.Refuse(session.ReasonDenied, why))
	case api.CodeStepUp:
		h.cfg.Access.RecordRefusal(s, service, source, session.Refuse(session.ReasonStepUp, why))
	}
}
