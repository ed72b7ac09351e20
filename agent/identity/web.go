// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"cmp"
	"crypto/sha256"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/page"
	"github.com/curfew-proxy/curfew/agent/session"
)

// A browser signs in to the pages of this agent as the client does. Instead of a private key, it has a random secret in a cookie, and the
// session belongs to the hash of that secret:
//
//	/.curfew/sign-in    sets the cookie, and begins a sign-in for its hash
//	/start/...          goes on as for all clients: provider, callback, one-time code
//	/.curfew/signed-in  takes the place of the client's loopback address: trades the code for the session, and returns to the page;
//	                    with /application behind it if the page belongs to a web application
//
// The dashboard and each web application have a host name, a cookie and a session of their own. See applications.go for the latter.

// Paths of a sign-in to web pages.
const (
	pathWeb      = "/.curfew/"
	pathSignIn   = pathWeb + "sign-in"
	pathSignedIn = pathWeb + "signed-in"
	pathSignOut  = pathWeb + "sign-out"
	pathKeys     = pathWeb + "keys"

	pathSignedInApp = pathSignedIn + "/application"
)

// sessionCookie has the secret of a browser's session. See browserCookie for the prefix. The two cookies must differ, because anybody who begins a
// sign-in in this browser gets a browserCookie.
const sessionCookie = "__Host-curfew-session"

// SignInPath returns the path at which a browser signs in. It then returns to a page of this agent.
func SignInPath(page string) string { return pathSignIn + "?" + url.Values{"to": {page}}.Encode() }

// KeyOf returns the key of the sender of a request: of the session cookie, or of the client certificate. It returns false if there is
// neither. The key may belong to no session. The cookie comes first, because a browser can also have a certificate, for another purpose.
func KeyOf(r *http.Request) (session.Key, bool) {
	if secret := sessionSecretOf(r); secret != "" {
		return keyOfCookie("", secret), true
	}
	return keyOfCertificate(r)
}

func keyOfCertificate(r *http.Request) (session.Key, bool) {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		return session.Key{}, false
	}
	return session.KeyOf(r.TLS.PeerCertificates[0]), true
}

// sessionSecretOf returns the secret in the session cookie, or "".
func sessionSecretOf(r *http.Request) string {
	c, err := r.Cookie(sessionCookie)
	if err != nil || !browserSecret.MatchString(c.Value) {
		return ""
	}
	return c.Value
}

// keyOfCookie returns the key of a browser's session on the host of a web application, or on the pages of this agent if application is
// empty. Each host has another key for the same secret: an application can give a browser a cookie that it knows, and must gain nothing from
// that on other hosts. The key of a certificate is the hash of other data.
func keyOfCookie(application, secret string) session.Key {
	return sha256.Sum256([]byte("curfew session cookie " + application + " " + secret))
}

// applicationOf returns the host name of a request, for keyOfCookie.
func applicationOf(r *http.Request) string {
	name, _, _ := strings.Cut(r.Host, ":")
	return strings.ToLower(name)
}

// signIn begins the sign-in of a browser.
func (h *Handler) signIn(w http.ResponseWriter, r *http.Request) (string, error) {
	q := r.URL.Query()
	p, err := h.logins.provider(q.Get("provider"))
	if err != nil {
		return "", err
	}
	if home := pageURL(p, pathSignIn); !sameHost(home, r.Host) { // an unknown host could steal the one-time code
		return home + "?" + r.URL.RawQuery, nil
	}
	to := returnPath(r.URL.Query().Get("to"))
	if to == "/" {
		to = api.PathAdmin
	}
	return h.signInAt(w, r, p, "", redirect{url: pageURL(p, pathSignedIn), state: to}, requirement{})
}

// signInAt begins the sign-in of a browser to an application: see keyOfCookie. Back is the page for the provider's answer, which must be on the host of the request. Its state is
// the path to which the browser returns then.
func (h *Handler) signInAt(w http.ResponseWriter, r *http.Request, p Provider, application string, back redirect, required requirement) (string, error) {
	secret := randomText()
	if old := sessionSecretOf(r); old != "" {
		if s, err := h.cfg.Sessions.Newest(keyOfCookie(application, old)); err == nil && s.Ended == nil {
			secret = old // the new session takes the place of this one
		}
	}
	started, err := h.logins.beginAt(p, keyOfCookie(application, secret), sourceOf(r).Addr(), false, back, required)
	if err != nil {
		return "", err
	}
	http.SetCookie(w, &http.Cookie{Name: sessionCookie, Value: secret, Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode})
	return started.URL, nil
}

func sameHost(page, host string) bool {
	u, err := url.Parse(page)
	return err == nil && strings.EqualFold(strings.TrimSuffix(u.Host, ":443"), strings.TrimSuffix(host, ":443"))
}

// signedIn creates the session of a browser, and sends the browser back to the page that needed the sign-in.
func (h *Handler) signedIn(_ http.ResponseWriter, r *http.Request) (string, error) {
	q := r.URL.Query()
	if code := q.Get("error"); code != "" {
		hint := "open the page again to sign in; the agent's log says more"
		if code == refusedLocked {
			hint = "ask an operator to lift the lock"
		}
		return "", &api.Error{Code: api.CodeProviderFailed, Message: describeRefusal(code), Hint: hint}
	}
	secret := sessionSecretOf(r)
	if secret == "" {
		return "", errOtherBrowser
	}
	application := ""
	if r.URL.Path == pathSignedInApp {
		application = applicationOf(r)
	}
	if _, err := h.logins.complete(r.Context(), keyOfCookie(application, secret), q.Get("code")); err != nil {
		return "", err
	}
	return returnPath(q.Get("state")), nil
}

// maxReturnPath is the maximum length of the page to which a browser returns.
const maxReturnPath = 2048

// pagePath begins with one slash: //example.com and /\example.com are other hosts for browsers.
var pagePath = regexp.MustCompile(`^/([A-Za-z0-9_.~%!$&'()*+,;=:@?-][!-~]*)?$`)

// pageOf returns a link with which a browser requests the same path and query again. RequestURI would encode them anew.
func pageOf(u *url.URL) string {
	link := cmp.Or(u.RawPath, u.EscapedPath())
	if strings.ContainsFunc(link, func(c rune) bool { return c > '~' || c == '\\' || c == '#' }) {
		link = u.EscapedPath() // a link cannot have these, and browsers do not send them
	}
	if !pagePath.MatchString(link) {
		link = "/." + link // browsers remove this, and then take //x for a path
	}
	if u.RawQuery != "" || u.ForceQuery {
		link += "?" + u.RawQuery
	}
	return link
}

// returnPath returns a path of this host, with its query. Anything else becomes the first page.
func returnPath(path string) string {
	beforeQuery, _, _ := strings.Cut(path, "?")
	if len(path) > maxReturnPath || !pagePath.MatchString(path) ||
		strings.Contains(beforeQuery, `\`) || strings.Contains(path, "#") {
		return "/"
	}
	return path
}

// chooseProvider shows links to all providers, if there are several.
func (h *Handler) chooseProvider(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		providers := h.cfg.Providers()
		if r.URL.Query().Has("provider") || len(providers) < 2 {
			next(w, r)
			return
		}
		var links []page.Link
		for _, p := range providers {
			q := r.URL.Query()
			q.Set("provider", p.Name())
			links = append(links, page.Link{Text: p.Name(), URL: pathSignIn + "?" + q.Encode()})
		}
		page.WriteLinks(w, http.StatusOK, "Sign in", "choose where you have an account", links)
	}
}
