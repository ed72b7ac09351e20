// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"path"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// beginTrip starts the sign-in of a tab in the browser with a binding cookie. It returns the provider's page.
func (l *logins) beginTrip(p Provider, r *http.Request, t trip, binding string, req requirement) (string, error) {
	// The key only tells this sign-in from others. The session gets its key at the end.
	back := redirect{url: pageURL(p, pathSignedIn), trip: &t}
	started, err := l.beginAt(p, randomKey(), sourceOf(r).Addr(), false, back, req)
	if err != nil {
		return "", err
	}
	return l.open(path.Base(started.URL), binding)
}

func randomKey() session.Key { return sha256.Sum256([]byte(randomText())) }

// signedIn creates the session of a browser, and continues its trip.
func (h *Handler) signedIn(w http.ResponseWriter, r *http.Request) (string, error) {
	q := r.URL.Query()
	if code := q.Get("error"); code != "" {
		hint := "see the agent's log for details"
		if code == refusedLocked {
			hint = "ask an administrator to lift the lock"
		}
		return "", &api.Error{Code: api.CodeProviderFailed, Message: describeRefusal(code), Hint: hint}
	}
	lg, err := h.logins.takeCode(q.Get("code"), func(lg *login) bool {
		return lg.redirect.trip != nil && lg.isAt(bindingCookies(r))
	})
	if err != nil {
		return "", err
	}
	defer h.logins.creating.Delete(lg)
	signer, err := h.createFor(r, lg)
	if err != nil {
		return "", err
	}
	setSessionCookie(w, signer.Value())
	return lg.redirect.trip.at("", pathEnter), nil
}

// createFor creates the session of a browser's sign-in. It takes the place of the browser's live session.
func (h *Handler) createFor(r *http.Request, lg *login) (*cookieSigner, error) {
	// Tabs that finish at the same moment have no session cookie yet, but the same binding cookies.
	lg.key = sha256.Sum256([]byte("curfew browser " + bindingCookies(r)[0] + " " + sessionCookieOf(r)))
	user, v := lg.signIn.Identity, h.cookieSessionOf(r)
	isUser := func(s *session.Session) bool {
		return s.Identity.Issuer == user.Issuer && s.Identity.Subject == user.Subject
	}
	if v.live() && v.signer != nil && isUser(&v.Session) {
		lg.key = v.Key
	}
	turn := &h.turns[int(lg.key[0])%len(h.turns)]
	turn.Lock()
	defer turn.Unlock()
	old, err := h.cfg.Sessions.Newest(lg.key)
	switch {
	case errors.Is(err, session.ErrSuspended):
		lg.key = randomKey()
	case err != nil || old.Ended != nil:
	case !isUser(&old):
		lg.key = randomKey()
	case lg.redirect.trip.step != stepRenewed:
		// Only a renewal has asked the provider to authenticate the user.
		lg.keepDeadline(&old)
	}
	signer := newCookieSigner(lg.key)
	lg.id = signer.ID
	if _, err := h.logins.createSession(r.Context(), lg, session.MethodBrowser); err != nil {
		return nil, err
	}
	if v.live() && v.Key != lg.key { // of another user; its cookies on other hosts must not go on
		end := session.End{Reason: session.ReasonSuperseded, At: h.logins.now()}
		return signer, h.cfg.Sessions.End(context.WithoutCancel(r.Context()), v.ID, end)
	}
	return signer, nil
}
