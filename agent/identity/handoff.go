// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/quota"
	"github.com/curfew-proxy/curfew/internal/report/page"
)

// handoff is the cookie of an application's host on its way from the gateway's host.
type handoff struct {
	source  netip.Addr
	cookie  string
	host    string // with the port, as in the URL that has the code
	binding string // the hash of a binding cookie of that host
	expires time.Time
	slot    *quota.Slot[secret]
}

// handoffs are the one-time codes for applications. A code works once, at one host, in the browser that asked for it.
// So a link with a code signs nobody else in, and a stolen code is useless. It is safe for concurrent use.
type handoffs struct {
	now func() time.Time

	mu     sync.Mutex
	byCode map[secret]*handoff
	slots  *quota.Slots[secret]
}

func newHandoffs(now func() time.Time) *handoffs {
	limits := quota.Limits{Total: maxLogins, PerSource: 4 * maxLoginsPerSource}
	return &handoffs{now: now, byCode: map[secret]*handoff{}, slots: quota.NewSlots[secret](limits, now)}
}

// add returns the code for a handoff.
func (s *handoffs) add(cfg *Config, source netip.Addr, h handoff) (string, error) {
	code := cfg.newSecret()
	h.source, h.expires = source, s.now().Add(codeTimeout)
	if !s.put(secretOf(forComplete, code), h) {
		return "", errTooManyLogins
	}
	return code, nil
}

// put returns false if there are too many.
func (s *handoffs) put(name secret, h handoff) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	slot, evicted := s.slots.Acquire(h.source, name)
	if slot == nil {
		return false
	}
	if evicted != nil {
		delete(s.byCode, evicted.Holder)
	}
	h.slot = slot
	s.byCode[name] = &h
	return true
}

// take returns the handoff of a code, or nil.
func (s *handoffs) take(code string) *handoff {
	name := secretOf(forComplete, code)
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.byCode[name]
	if h == nil {
		return nil
	}
	delete(s.byCode, name)
	h.slot.Release()
	if s.now().After(h.expires) {
		return nil
	}
	return h
}

// sweep forgets the codes that no browser has used.
func (s *handoffs) sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, h := range s.byCode {
		if s.now().After(h.expires) {
			delete(s.byCode, name)
			h.slot.Release()
		}
	}
}

// redeem trades a one-time code for the cookie of an application's host.
func (h *Handler) redeem(w http.ResponseWriter, r *http.Request) {
	given := h.logins.handoffs.take(r.URL.Query().Get("code"))
	t, err := h.tripOf(r)
	if err != nil {
		h.writeErrorPage(w, r, err)
		return
	}
	switch {
	case given != nil && sameHost("https://"+given.host, r.Host) && isBound(r, given.binding):
		setSessionCookie(w, given.cookie)
	case h.applicationSessionOf(r).live(): // the user has gone back to this page, or another tab was faster
	default:
		event, e := EventCodeUnknown, errCodeInvalid
		if given != nil {
			event, e = EventBrowserRefused, errOtherBrowser
		}
		h.cfg.Counts.Inc(event)
		page.WriteStep(w, statusOf(e.Code), "Not signed in", e.Message, "this site requires cookies", page.StepLink,
			page.Link{Text: "Try again", URL: t.at("", pathSignIn) + "&keep=1"})
		return
	}
	page.Navigate(w, t.next(r.Host))
}
