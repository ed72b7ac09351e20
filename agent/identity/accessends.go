// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"net/http"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// endsShown is how far ahead users see the ends of their services.
const endsShown = 24 * time.Hour

func (h *Handler) accessEnds(r *http.Request, key session.Key) (int, any, error) {
	s, err := h.liveSessionOf(key)
	if err != nil {
		return 0, nil, err
	}

	ends, _ := h.endsWithin(endsShown, r, s, r.URL.Query().Get("service"))
	return http.StatusOK, append([]api.AccessEnd{}, ends...), nil // [] and not null
}

// endOfSite returns the value of api.BrowserStatus.Access.
func (h *Handler) endOfSite(r *http.Request, v *cookieSession) *api.AccessEnd {
	site := h.siteAt(r.Host)
	if site == nil || !v.live() {
		return nil
	}

	ends, allowed := h.endsWithin(session.WarnBefore, r, v.Session, site.Service)
	if !allowed && len(ends) == 0 {
		return &api.AccessEnd{Service: site.Service, At: h.cfg.Clock.Wall()}
	}
	if len(ends) == 0 {
		return nil
	}

	// After an extension, a short rule would warn again at once.
	if ends[0].Extendable && ends[0].Left.Duration() > max(0, ends[0].At.Sub(v.Created)/2) {
		return nil
	}
	return &ends[0]
}

// endOfGrant returns the value of api.BrowserStatus.Grant.
func (h *Handler) endOfGrant(r *http.Request, v *cookieSession) *api.AccessEnd {
	site := h.siteAt(r.Host)
	if site == nil || !v.live() {
		return nil
	}
	return h.cfg.Cluster.GrantEnd(v.Session, sourceOf(r).Addr(), site.Service, h.cfg.Clock.Wall().Add(session.WarnBefore))
}

// noticeOf returns the value of api.BrowserStatus.Notice.
func (h *Handler) noticeOf(r *http.Request, v *cookieSession) *api.Notice {
	site := h.siteAt(r.Host)
	if site == nil || !v.live() {
		return nil
	}
	return h.cfg.Access.Notice(v.Session, site.Service)
}

func (h *Handler) endsWithin(span time.Duration, r *http.Request, s session.Session, service string) (
	_ []api.AccessEnd, allowed bool) {
	span = min(span, s.UsableUntil().Sub(h.cfg.Clock.Boot()))
	return h.cfg.Access.Ends(s, sourceOf(r).Addr(), service, h.cfg.Clock.Wall().Add(span))
}
