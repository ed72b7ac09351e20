// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"errors"
	"net/http"
	"strings"

	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/report/page"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// Applications signs browsers in to web applications. It implements web.Pages of package proxy, which has checked the host of each
// request.
type Applications struct {
	handler *Handler
	next    http.Handler
	keys    http.Handler
	shared  *http.ServeMux
}

// Applications returns the pages for web applications. Next serves the requests that another node of the cluster may have to answer: it is the
// Handler itself, or forwards to it. Keys publishes the keys of tokens.
func (h *Handler) Applications(next http.Handler, keys http.Handler) *Applications {
	a := &Applications{handler: h, next: next, keys: keys, shared: http.NewServeMux()}
	h.addShared(a.shared, h.applicationSessionOf)
	return a
}

// KeyOf returns the key of the session that the cookie of a request opens.
func (a *Applications) KeyOf(r *http.Request) (session.Key, bool) {
	return a.handler.keyOf(a.handler.applicationSessionOf(r))
}

// Owns reports whether a path belongs to the sign-in.
func (*Applications) Owns(path string) bool { return strings.HasPrefix(path, pathWeb) }

// SignIn answers a request without a live session. Why says how the last session of the browser has ended, or is nil.
func (a *Applications) SignIn(w http.ResponseWriter, r *http.Request, why error) {
	to := EnterPath(returnPath(pageOf(r.URL)))
	link := page.Link{Text: "Sign in again", URL: to}
	if len(to) > maxChallenge {
		to = EnterPath("/")
	}
	w.Header().Set("WWW-Authenticate", `Curfew sign_in="`+to+`"`)
	w.Header().Set("Cache-Control", "no-store")
	ended, _ := errors.AsType[*session.EndedError](why)
	explained := ended != nil && ended.End.Reason != session.ReasonLogout && ended.End.Reason != session.ReasonSuperseded
	switch {
	case r.Header.Get("Service-Worker") == "script":
		// The old worker would stay, and could answer from its cache for ever. No request would lead to a sign-in.
		serveBarWorker(w, r)
	case errors.Is(why, session.ErrSuspended): // the gateway would only send the browser back with the same session
		link.URL = SignInPath(returnPath(pageOf(r.URL)))
		title := "Try again later"
		if session.ReasonOf(why) == session.ReasonClockStep {
			title = "Sign in again"
		}
		page.WriteStep(w, http.StatusServiceUnavailable, title, suspensionOf(why).Explain(), "", page.StepLink, link)
	case !isNavigation(r) && !acceptsHTML(r):
		http.Error(w, "sign in first: open this site in a browser", http.StatusUnauthorized)
	case explained:
		page.WriteStep(w, http.StatusUnauthorized, "Your session has ended", ended.End.Explain(), "", page.StepLink, link)
	case isNavigation(r):
		page.Navigate(w, link.URL)
	default: // a service worker can show the answer to its own request
		link.Text = "Sign in"
		page.WriteStep(w, http.StatusUnauthorized, "Sign in", "you need to sign in to use "+
			"this application", "", page.StepLink, link)
	}
}

// maxChallenge is the maximum length of the link in a WWW-Authenticate header. Programs refuse long headers.
const maxChallenge = 4 << 10

func acceptsHTML(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "text/html") }

// isNavigation reports whether a browser will show the answer to its user. Old browsers do not send Sec-Fetch-Mode.
func isNavigation(r *http.Request) bool {
	if mode := r.Header.Get("Sec-Fetch-Mode"); mode != "" {
		return mode == "navigate"
	}
	return r.Method == http.MethodGet && acceptsHTML(r)
}

// Refuse answers a request that is not forwarded.
func (a *Applications) Refuse(w http.ResponseWriter, r *http.Request, why error) {
	status, message, hint := http.StatusForbidden, "you don't have access to this application", "ask your administrator if "+
		"you need access"
	switch session.ReasonOf(why) {
	case session.ReasonStepUp:
		if isNavigation(r) {
			page.WriteStep(w, status, "Sign in again", "this application requires a stronger or more recent sign-in", "",
				page.StepLink, page.Link{Text: "Sign in again", URL: EnterPath(returnPath(pageOf(r.URL)))})
			return
		}
		message, hint = "this application requires a stronger or more recent sign-in", ""
	case session.ReasonTooMany:
		status, message, hint = http.StatusServiceUnavailable, "this application has too many connections", "try again later"
	case session.ReasonDenied, session.ReasonPolicy:
		if errors.Is(why, session.ErrRequestDenied) {
			message = "policy doesn't allow this request because of its method, its path, or the form of its path"
		}
		if errors.Is(why, session.ErrUnverifiedEmail) {
			hint = session.ErrUnverifiedEmail.Error()
		}
		if errors.Is(why, session.ErrSignInTooOld) {
			message = "this application requires a more recent sign-in"
			hint = "extend your session"
		}
		if errors.As(why, new(*endtext.ClosedError)) || errors.Is(why, endtext.ErrNoDecision) {
			what := "this application"
			if errors.Is(why, session.ErrRequestDenied) && !errors.Is(why, endtext.ErrNoDecision) {
				what = "this part of the application"
			}
			text := endtext.Of(what, session.ReasonDenied, why).APIError()
			message = text.Message
			hint = text.Hint
		}
		if n := a.handler.noticeOf(r, a.handler.applicationSessionOf(r)); n != nil && n.Grant != "" {
			message += "; " + n.Text
		}
	case session.ReasonGrantRevoked:
		message = endtext.Of("this application", session.ReasonGrantRevoked, why).Message
	case session.ReasonUpstreamRefused, session.ReasonUpstreamTimeout, session.ReasonUpstreamTLS,
		session.ReasonInternal: // an error of HTTP has no reason
		a.handler.cfg.Log.Warn("request to a web application failed", "host", r.Host, "error", why)
		status, message, hint = http.StatusBadGateway, "the application isn't responding", "try again later"
	default:
		status = http.StatusBadGateway
		message = endtext.Of("this application", session.ReasonOf(why), why).Message
		hint = "try again later" // the table's hints are for users of the client
	}
	if !isNavigation(r) && !acceptsHTML(r) {
		w.Header().Set("Cache-Control", "no-store")
		http.Error(w, strings.TrimSuffix("curfew: "+message+"; "+hint, "; "), status)
		return
	}
	next := page.Link{Text: "Try again", URL: returnPath(pageOf(r.URL))}
	if home := a.handler.gatewayHost(); status == http.StatusForbidden && home != "" {
		next = page.Link{Text: "See your services", URL: "https://" + home + "/"}
	}
	if errors.Is(why, session.ErrSignInTooOld) {
		next = page.Link{Text: "Extend", URL: SignInPath(returnPath(pageOf(r.URL)))}
	}

	title := http.StatusText(status)
	var dialog page.Link
	if closed, ok := errors.AsType[*endtext.ClosedError](why); ok {
		title = "Closed"
		dialog = page.Link{Text: "to request it, send this link to someone who can give it", URL: closed.Grant.Link()}
	}
	if _, command := shell.CutCommand(hint); dialog.URL != "" && command != "" {
		hint = "if you're allowed to take the grant, open the link yourself. This command does the same: " + command
	}
	page.WriteWithAddress(w, status, title, message, hint, dialog, next)
}

// ServeHTTP serves the paths of the sign-in.
func (a *Applications) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// A form that another site posts comes without the session cookie, and the answer must not replace the cookie.
	if r.Method != http.MethodGet && r.URL.Path != pathStatus {
		w.Header().Set("Allow", http.MethodGet)
		http.Error(w, "expected GET", http.StatusMethodNotAllowed)
		return
	}
	switch r.URL.Path {
	case pathSignIn:
		a.handler.redirects(a.signIn)(w, r)
	case pathKeys:
		a.keys.ServeHTTP(w, r)
	case pathSignedInApp:
		a.next.ServeHTTP(w, r)
	case pathSignOut:
		a.signOut(w, r)
	case pathStatus, pathDone, pathBar, pathWorker:
		serveProtected(w, r, a.shared)
	default:
		notFound(w, r)
	}
}

// signOut leaves it to the gateway if this host has no live session. The browser can have one that began later.
func (a *Applications) signOut(w http.ResponseWriter, r *http.Request) {
	if home := a.handler.gatewayHost(); home != "" && !a.handler.applicationSessionOf(r).live() {
		page.Navigate(w, "https://"+home+pathSignOut)
		return
	}
	serveProtected(w, r, a.shared)
}

// signIn begins a trip at an application's host, or continues one that has come to it as a further host.
func (a *Applications) signIn(w http.ResponseWriter, r *http.Request) (string, error) {
	h := a.handler
	setHeaders(w)
	t, err := h.tripOf(r)
	if err != nil {
		return "", err
	}
	if h.siteAt(r.Host) == nil {
		return "", errUnknownSite
	}
	home := h.gatewayHost()
	if home == "" {
		return "", errNoProvider
	}
	v := h.applicationSessionOf(r)
	t.renew = !r.URL.Query().Has("keep") && v.live() && !v.outdated
	binding := bindingCookie(r)
	setBindingCookie(w, binding)
	t.site, t.binding, t.step = strings.ToLower(r.Host), hashBinding(binding), ""
	return t.at(home, pathEnter), nil
}
