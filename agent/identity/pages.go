// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"net/http"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/report/page"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// Paths of the pages that the user's browser opens.
const (
	pathStart     = "/start/"      // a secret follows
	pathCallback  = "/callback"    // the provider's name may follow
	pathLogout    = "/logout/"     // a secret follows
	pathSignedOut = "/signed-out/" // the provider's name follows
)

func (h *Handler) addPages() {
	h.mux.HandleFunc("GET "+pathStart+"{token}", h.redirects(h.start))
	h.mux.HandleFunc("GET "+pathCallback, h.redirects(h.callback))
	h.mux.HandleFunc("GET "+pathCallback+"/{provider}", h.redirects(h.callback))
	h.mux.HandleFunc("POST "+pathCallback+"/{provider}", h.redirects(h.receive))
	h.mux.HandleFunc("GET "+pathLogout+"{token}", h.redirects(func(_ http.ResponseWriter, r *http.Request) (string, error) {
		return h.logins.redirectToProvider(r.PathValue("token"))
	}))
	h.mux.HandleFunc("GET "+pathSignedOut+"{provider}", h.signedOut)
	h.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if err := api.CheckVersion(r.URL.Path); err != nil {
			writeError(w, err)
			return
		}
		notFound(w, r)
	})
}

func notFound(w http.ResponseWriter, _ *http.Request) {
	page.WriteLinks(w, http.StatusNotFound, "Page not found", "there is nothing at this address",
		[]page.Link{{Text: "Go to the home page", URL: "/"}})
}

// redirects returns a handler that sends the browser to the target that next returns, or shows its error.
func (h *Handler) redirects(next func(http.ResponseWriter, *http.Request) (string, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		to, err := next(w, r)
		if err != nil {
			h.writeErrorPage(w, r, err)
			return
		}
		page.Navigate(w, to)
	}
}

func (h *Handler) writeErrorPage(w http.ResponseWriter, r *http.Request, err error) {
	writeErrorPage(w, r, h.publicError(r, err))
}

// writeErrorPage shows an error with a way on. Hints that name a command are for terminals, and the page does not know
// where a lost sign-in began.
func writeErrorPage(w http.ResponseWriter, r *http.Request, e *api.Error) {
	hint, path := e.Hint, r.URL.Path
	if strings.Contains(hint, phrase.Login) || e.Code == api.CodeChooseProvider {
		hint = "start the sign-in again from the application or terminal where you first started it"
	}
	if e == errOtherBrowser {
		hint += "; your browser must accept cookies"
	}
	if strings.HasPrefix(path, pathWeb) || strings.HasPrefix(path, pathCallback) {
		page.WriteStep(w, statusOf(e.Code), "Not signed in", e.Message, hint, page.StepRetry,
			page.Link{Text: "Try again", URL: "/"})
		return
	}
	page.WriteWithLink(w, statusOf(e.Code), "Not signed in", e.Message, hint,
		page.Link{Text: "Go to the home page", URL: "/"})
}

// start is the page that `curfew login` opens. It binds the sign-in to this browser, and sends the browser to the provider.
func (h *Handler) start(w http.ResponseWriter, r *http.Request) (string, error) {
	binding := bindingCookie(r)
	to, err := h.logins.open(r.PathValue("token"), binding)
	if err == nil {
		setBindingCookie(w, binding)
	}
	return to, err
}

// callback is where the provider sends the browser back to.
func (h *Handler) callback(_ http.ResponseWriter, r *http.Request) (string, error) {
	q := r.URL.Query()
	for _, values := range q {
		if len(values) > 1 { // forbidden by RFC 6749, section 3.1
			return "", errLoginGone
		}
	}
	return h.logins.callback(r.Context(), callbackRequest{provider: r.PathValue("provider"), code: q.Get("code"), state: q.Get("state"), iss: q.Get("iss"),
		err: jose.Printable(q.Get("error")), description: jose.Printable(q.Get("error_description")),
		browsers: bindingCookies(r)})
}

// maxForm is the maximum length of an answer that a browser posts. One with 2000 groups fits.
const maxForm = 512 << 10

// receive is where browsers post the answers of SAML providers. A post from another site has no cookies with SameSite=Lax. So receive only
// has the answer checked, and redirects the browser to callback, with its cookies and with the same parameters as from an OpenID provider.
func (h *Handler) receive(w http.ResponseWriter, r *http.Request) (string, error) {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	if err := r.ParseForm(); err != nil {
		return "", &api.Error{Code: api.CodeBadRequest, Message: "the provider's response is not a form or is too long"}
	}
	state := r.PostForm.Get("RelayState")
	if state == "" {
		return "", errNotBegunHere
	}
	receiver, ok := h.logins.waitsFor(state, r.PathValue("provider")).(formReceiver)
	request, pending := h.logins.requestOf(state)
	if !ok || !pending {
		h.cfg.Counts.Inc(EventCallbackUnknown)
		return "", errLoginGone
	}
	answer := receiver.Receive(r.Context(), request, r.PostForm)
	answer.Set("state", state)
	return r.URL.Path + "?" + answer.Encode(), nil
}

// requestOf returns what the sign-in with a state has asked its provider for.
func (l *logins) requestOf(state string) (openid.AuthRequest, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	lg := l.pending.find(forCallback, state)
	if lg == nil || l.now().After(lg.expires) {
		return openid.AuthRequest{}, false
	}
	return lg.request, true
}

// signedOut is where the provider sends the browser after the user has signed out there.
func (h *Handler) signedOut(w http.ResponseWriter, r *http.Request) {
	p, _ := h.logins.provider(r.PathValue("provider")) // nil if there is none
	if p, ok := p.(*openid.Provider); ok && !p.StandardLogout() && !r.URL.Query().Has("state") {
		// Nothing shows who has sent the browser, so the page claims nothing.
		page.Write(w, http.StatusOK, "Back from the provider", "you can close this page",
			"`curfew status` shows whether you have a session")
		return
	}
	if err := h.logins.completeProviderSignOut(r.PathValue("provider"), r.URL.Query().Get("state")); err != nil {
		h.writeErrorPage(w, r, err)
		return
	}
	page.Write(w, http.StatusOK, "Signed out", "you're signed out of Curfew and your identity provider", "")
}
