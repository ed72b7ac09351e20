// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"net/http"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/page"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// pollInterval is how often the script of a page asks for the status, unless the session's times are short.
const pollInterval = 5 * time.Second

// status tells the script of a page about its session. With ?active=1, a POST reports keys or pointer.
func (h *Handler) status(w http.ResponseWriter, r *http.Request, v *cookieSession) {
	if v.live() && r.Method == http.MethodPost && r.URL.Query().Has("active") {
		h.cfg.Table.Touch(v.ID, h.cfg.Clock.Boot())
		if s, err := h.cfg.Sessions.Newest(v.Key); err == nil {
			v.Session = s
		}
	}

	status := h.statusOf(v)
	status.Access = h.endOfSite(r, v)
	status.Grant = h.endOfGrant(r, v)
	status.Notice = h.noticeOf(r, v)
	writeJSON(w, http.StatusOK, status)
}

func (h *Handler) statusOf(v *cookieSession) api.BrowserStatus {
	s := api.BrowserStatus{State: api.StateNone, Poll: api.Seconds(pollInterval)}
	switch {
	case v == nil:
		return s
	case v.Ended != nil:
		s.State, s.Reason = api.StateEnded, v.Ended.Explain()
		return s
	}
	d, now := h.describe(v.Session), h.cfg.Clock.Boot()
	left := max(0, v.until.Sub(now))
	if d.Unconfirmed {
		left = min(left, d.ConfirmedLeft.Duration())
	}
	s.State, s.Left, s.DeadlineLeft = api.StateLive, api.Seconds(left), api.Seconds(left)
	s.User = v.Identity.Label()
	s.Person = hashBinding(v.Identity.Issuer + "\n" + v.Identity.Subject)
	s.Extendable = !d.DailyEnd || v.outdated || d.Unconfirmed
	before := min(session.WarnBefore, v.Deadline.Sub(v.Created)/2)
	if left <= before {
		s.Warning = api.WarningDeadline
	}
	poll := min(pollInterval, before/4)
	if idle := max(0, v.IdleUntil.Sub(now)); v.IdleUntil != 0 {
		// Only in the last quarter of the idle timeout does the table know of all activity.
		before := min(session.WarnBefore, v.IdleTimeout/5)
		if poll = min(poll, before/2); idle < left && idle <= before {
			s.Left, s.Warning = api.Seconds(idle), api.WarningIdle
		}
	}
	s.Poll = api.Seconds(max(poll, time.Second/4))
	return s
}

// done is the last page of a sign-in that the script of a page has opened in another tab.
func (h *Handler) done(w http.ResponseWriter, _ *http.Request, v *cookieSession) {
	if !v.live() {
		page.WriteLinks(w, http.StatusUnauthorized, "Not signed in", "this browser has no session",
			[]page.Link{{Text: "Sign in", URL: EnterPath(pathDone)}})
		return
	}
	page.Write(w, http.StatusOK, "You are signed in as "+v.Identity.Label(),
		"your session expires in "+display.Countdown(v.until.Sub(h.cfg.Clock.Boot())),
		"any pages that are still open now act as this user; close this tab to return to them")
}
