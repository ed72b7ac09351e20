// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"net/http"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/page"
)

// signIn begins a trip at the gateway's host.
func (h *Handler) signIn(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	t := trip{to: q.Get("to"), provider: q.Get("provider"), renew: !q.Has("keep")}
	if returnPath(t.to) != t.to {
		t.to = api.PathAdmin
	}
	page.Navigate(w, t.at(h.gatewayHost(), pathEnter))
}

// enter serves the part of a trip that needs the gateway's cookie.
func (h *Handler) enter(w http.ResponseWriter, r *http.Request) {
	t, err := h.tripOf(r)
	if err != nil {
		h.writeErrorPage(w, r, err)
		return
	}
	if home := h.gatewayHost(); home != "" && !sameHost("https://"+home, r.Host) { // the cookies are there
		page.Navigate(w, t.at(home, pathEnter))
		return
	}
	v := h.cookieSessionOf(r)
	if v != nil && v.signer == nil { // it cannot make cookies for other hosts
		v = nil
	}
	returned := t.step == stepBack || t.step == stepRenewed
	switch required := h.requirementAt(r, v, t); {
	case returned && !v.live():
		err = errSessionGone
	case returned, v.live() && !t.renew && required.service == "":
		err = h.admit(w, r, v, t)
	default:
		err = h.leave(w, r, v, t, required)
	}
	if err != nil {
		h.writeErrorPage(w, r, err)
	}
}

// requirementAt returns what the session of a browser lacks for the application of a trip. For a renewal or a
// step-up, it adds what the new session must have again.
func (h *Handler) requirementAt(r *http.Request, v *cookieSession, t trip) (required requirement) {
	if !v.live() || t.origin != "" {
		return requirement{}
	}
	site, services := h.siteAt(t.site), h.cfg.allServices(v.Session, sourceOf(r))
	for _, s := range services {
		if site != nil && s.Name == site.Service && (s.Missing != "" || t.renew && s.Require != nil) {
			required = newRequirement(s.Name, s.Require.Requirement(), v.Identity, h.logins.now())
		}
	}
	if !t.renew && required.service == "" {
		return required
	}
	unused := func(s api.Service) bool { return !slices.Contains(v.Applications, s.Name) }
	return required.keeping(slices.DeleteFunc(slices.Clone(services), unused), v.Identity)
}

// admit sends a browser with a live session on: to an application with a one-time code, or to its page.
func (h *Handler) admit(w http.ResponseWriter, r *http.Request, v *cookieSession, t trip) error {
	if t.origin == "" {
		t.further = h.furtherHosts(r, v, t)
	}
	next := t.next(h.gatewayHost())
	if site := h.siteAt(t.site); site != nil {
		code, err := h.logins.handoffs.add(h.cfg, sourceOf(r).Addr(),
			handoff{cookie: v.signer.ValueFor(site.Host), host: t.site, binding: t.binding})
		if err != nil {
			return err
		}
		next = trip{to: t.to, origin: t.origin, further: t.further}.at(t.site, pathSignedInApp) + "&code=" + code
	}
	// A page between two hosts also keeps a long trip below the browser's limit of 20 redirects.
	if isDocument(r) && (t.step != "" || t.origin != "") {
		page.WriteStep(w, http.StatusOK, "One moment", "taking you to your page", "", page.StepReturn,
			page.Link{Text: "Continue", URL: next})
	} else {
		page.Navigate(w, next)
	}
	return nil
}

// furtherHosts returns the other applications that need a cookie now: those that the trip names, and those that
// their pages call. Scripts cannot follow a sign-in.
func (h *Handler) furtherHosts(r *http.Request, v *cookieSession, t trip) (hosts []string) {
	sites, services := h.cfg.Cluster.Sites(), h.cfg.allServices(v.Session, sourceOf(r))
	inUse := func(s Site) bool {
		return s.has(t.site) || slices.ContainsFunc(t.further, s.has)
	}
	pageInUse := func(origin string) bool {
		site := h.siteAt(origin[len("https://"):])
		return site != nil && inUse(*site)
	}
	for _, s := range sites {
		if !s.Down && !s.has(t.site) && (inUse(s) || slices.ContainsFunc(s.TrustedOrigins, pageInUse)) &&
			slices.ContainsFunc(services, func(a api.Service) bool { return a.Name == s.Service }) {
			hosts = append(hosts, s.hostPort())
		}
	}
	return hosts
}

// leave sends a browser to a provider.
func (h *Handler) leave(w http.ResponseWriter, r *http.Request, v *cookieSession, t trip, required requirement) error {
	providers := h.providersFor(v)
	if t.step == "" && isDocument(r) && len(providers) > 0 {
		step, hint := page.StepQueue, "if another tab is already signing in, this one will wait for it"
		if v.live() {
			step, hint = page.StepLeave, ""
		}
		t.step, t.renew = stepGo, t.renew && v.live()
		page.WriteStep(w, http.StatusOK, "Sign in", "redirecting you to your identity provider", hint, step,
			page.Link{Text: "Continue", URL: t.at("", pathEnter)})
		return nil
	}
	if t.provider == "" && len(providers) > 1 {
		writeProviders(w, providers, t)
		return nil
	}
	if t.provider == "" && len(providers) == 1 {
		t.provider = providers[0].Name()
	}
	p, err := h.logins.provider(t.provider)
	if err != nil {
		return err
	}
	if t.step = stepBack; v.live() && t.renew { // not for a step-up, which the provider may grant without a password
		t.step, t.renew, required.extends = stepRenewed, false, true
	}
	// Open tabs of other applications need the new cookie, too. A tab that wants its own page does not wait for them.
	if v.live() || v != nil && t.to == pathDone {
		t.further = h.hostsOf(v.Applications)
	}
	binding := bindingCookie(r)
	to, err := h.logins.beginTrip(p, r, t, binding, required)
	if err == nil {
		setBindingCookie(w, binding)
		page.Navigate(w, to)
	}
	return err
}

// hostsOf returns the hosts of some web applications.
func (h *Handler) hostsOf(services []string) (hosts []string) {
	for _, s := range h.cfg.Cluster.Sites() {
		if slices.Contains(services, s.Service) {
			hosts = append(hosts, s.hostPort())
		}
	}
	return hosts
}

// providersFor returns the providers that a browser can choose from. A live session is renewed at its own.
func (h *Handler) providersFor(v *cookieSession) []Provider {
	all := h.cfg.Providers()
	own := slices.DeleteFunc(slices.Clone(all), func(p Provider) bool {
		return !v.live() || p.Issuer() != v.Identity.Issuer
	})
	if len(own) > 0 {
		return own
	}
	return all
}

func writeProviders(w http.ResponseWriter, providers []Provider, t trip) {
	var links []page.Link
	for _, p := range providers {
		t.provider, t.step = p.Name(), stepGo
		links = append(links, page.Link{Text: p.Name(), URL: t.at("", pathEnter)})
	}
	page.WriteLinks(w, http.StatusOK, "Sign in", "choose your identity provider", links)
}
