// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"errors"
	"net/http"
	"net/netip"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// RefusalRecorder records that a session may not use a service, whose name comes from the user. If why is nil, it
// asks the rules, and records nothing if they allow the service. It must not block.
type RefusalRecorder func(s session.Session, service string, source netip.AddrPort, why error)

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

	if h.cfg.ServiceRefused != nil {
		h.cfg.ServiceRefused(s, report.Service, sourceOf(r), nil)
	}
	return http.StatusOK, struct{}{}, nil
}

// certificateRefused records the error of an SSHSigner, if policy has caused it.
func (h *Handler) certificateRefused(s session.Session, service string, source netip.AddrPort, err error) {
	e, ok := errors.AsType[*api.Error](err)
	if !ok || h.cfg.ServiceRefused == nil {
		return
	}

	why := errors.New("no certificate for SSH")
	switch e.Code {
	case api.CodeForbidden:
		h.cfg.ServiceRefused(s, service, source, session.Refuse(session.ReasonDenied, why))
	case api.CodeStepUp:
		h.cfg.ServiceRefused(s, service, source, session.Refuse(session.ReasonStepUp, why))
	}
}
