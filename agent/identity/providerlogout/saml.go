// SPDX-License-Identifier: Apache-2.0

package providerlogout

import (
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/internal/report/page"
)

// maxMessage is the maximum length of a logout message that a browser posts.
const maxMessage = 64 << 10

// samlMessage serves SAML's Single Logout (SAML 2.0 Profiles, section 4.4). The user's browser brings a request of the provider to end
// sessions, or the provider's answer to a request that package identity has sent. It accepts valid messages also from sources that have sent
// many invalid ones, because a whole office can share an address.
func (h *Handler) samlMessage(w http.ResponseWriter, r *http.Request) {
	p := h.cfg.SAML.ByName(r.PathValue("provider"))
	if p == nil {
		http.NotFound(w, r)
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxMessage)
	if err := r.ParseForm(); err != nil {
		http.Error(w, "expected a form", http.StatusBadRequest)
		return
	}
	p.WaitReady()
	var to string
	var err error
	if r.Form.Has("SAMLResponse") {
		to, err = signedOutPage(p, r)
	} else {
		to, err = h.endForSAML(p, r)
	}
	if errors.Is(err, saml.ErrNoLogoutService) {
		page.Write(w, http.StatusOK, "Signed out", "your sessions here have ended", "")
		return
	}
	if err != nil {
		if !h.refuse(r, p, err) {
			http.Error(w, "too many logouts from this address were refused", http.StatusTooManyRequests)
			return
		}
		page.Write(w, http.StatusBadRequest, "Not signed out", "the identity provider's "+
			"message is invalid", "see the agent's log for details; to sign out of Curfew, run `curfew logout`")
		return
	}
	page.Navigate(w, to)
}

// endForSAML ends the sessions that a logout request names. It returns the provider's page for the answer.
func (h *Handler) endForSAML(p *saml.Provider, r *http.Request) (to string, err error) {
	order, err := p.ReadLogout(r)
	if err != nil {
		return "", err
	}
	if h.cfg.Revoker.LogoutUsed(p.Issuer(), order.ID) {
		return "", errReplayed
	}
	id := p.Issuer() + "\x00" + order.ID
	if !h.replays.add(id, time.Now()) {
		return "", errReplayed
	}
	order.Who = append(order.Who, order.ByIndex(h.cfg.Revoker.FindSessions)...)
	var errs []error
	for _, who := range order.Who {
		const how = "single logout"
		errs = append(errs, h.endSignedOut(r.Context(), p, who, how))
		_, err := h.end(r.Context(), h.cfg.Revoker.EndSignOn, p, who, how) // after the named session, because this looks at all
		errs = append(errs, err)
	}
	failure := errors.Join(errs...) // the log has it
	if failure == nil {
		h.noteUsed(p, order.ID)
		h.cfg.Counts.Inc(EventLogout)
	} else {
		h.replays.remove(id)
	}
	to, err = p.AnswerLogout(order.ID, r.Form.Get("RelayState"), failure == nil)
	if err != nil && failure != nil {
		return "", failure
	}
	return to, err
}

// signedOutPage returns the page of package identity where a browser comes back to after a sign-out at the provider.
func signedOutPage(p *saml.Provider, r *http.Request) (to string, err error) {
	state, err := p.ReadLogoutAnswer(r)
	if err != nil {
		return "", err
	}
	return "/signed-out/" + p.Name() + "?" + url.Values{"state": {state}}.Encode(), nil
}
