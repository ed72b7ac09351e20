// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// Site is a web application, as far as sign-ins need to know it.
type Site struct {
	Service string
	Host    string   // its host name, in lower case
	Ports   []uint16 // that its URLs can have; links use the first
	// TrustedOrigins are the pages that call it. A browser that signs in to one of them also gets this site's cookie.
	TrustedOrigins []string
	Down           bool // none of its nodes answers, so a trip to another site must not lead through it
}

// hostPort returns the host of links to a site.
func (s *Site) hostPort() string {
	return strings.TrimSuffix(s.Host+":"+strconv.Itoa(int(s.Ports[0])), ":443")
}

// has reports whether the host of a URL, with its port, belongs to the site.
func (s *Site) has(host string) bool {
	name, port, _ := strings.Cut(host, ":")
	return strings.EqualFold(name, s.Host) &&
		slices.ContainsFunc(s.Ports, func(p uint16) bool { return strconv.Itoa(int(p)) == cmp.Or(port, "443") })
}

// siteAt returns the site of a URL's host, or nil.
func (h *Handler) siteAt(host string) *Site {
	for _, s := range h.cfg.Cluster.Sites() {
		if s.has(host) {
			return &s
		}
	}
	return nil
}

// gatewayHost returns the host at which browsers sign in, with its port: this node's, if it has a provider. It is
// empty if no node has one.
func (h *Handler) gatewayHost() string {
	if providers := h.cfg.Providers(); len(providers) > 0 {
		u, _ := url.Parse(providers[0].RedirectURL()) // the configuration was checked
		return u.Host
	}
	if others := h.cfg.Cluster.Gateways(); len(others) > 0 {
		return strings.TrimSuffix(others[0].Address, ":443")
	}
	return ""
}

// isGateway reports whether browsers can sign in at a host.
func (h *Handler) isGateway(host string) bool {
	return host == h.gatewayHost() || slices.ContainsFunc(h.cfg.Cluster.Gateways(), func(n api.CatalogNode) bool {
		return sameHost("https://"+n.Address, host)
	})
}

func sameHost(page, host string) bool {
	u, err := url.Parse(page)
	return err == nil && strings.EqualFold(strings.TrimSuffix(u.Host, ":443"), strings.TrimSuffix(host, ":443"))
}

// Values of trip.step.
const (
	stepGo      = "go"      // the tab has kept its address, and goes to the provider
	stepBack    = "back"    // it returns from the provider
	stepRenewed = "renewed" // and has renewed a session
)

// trip is the way of one tab through a sign-in. It travels in the query, so tabs do not disturb each other. Anybody
// can write one: it leads only to configured hosts, and grants nothing.
type trip struct {
	to       string   // the path and the query that the tab has asked for
	site     string   // the host that gets a cookie next; empty: the gateway's
	binding  string   // the hash of a binding cookie of that host
	origin   string   // the host of to, once the tab is on its way through further hosts
	further  []string // the hosts that get a cookie after site
	provider string
	renew    bool // a live session is renewed
	step     string
}

var errUnknownSite = &api.Error{Code: api.CodeForbidden,
	Message: "no web application is configured for this host name and port",
	Hint:    "check the address; if a port is forwarded, your administrator must set `public_port` for the service"}

// tripOf returns the trip in the query of a request.
func (h *Handler) tripOf(r *http.Request) (trip, error) {
	q := r.URL.Query()
	t := trip{to: returnPath(q.Get("to")), site: q.Get("site"), binding: q.Get("binding"), origin: q.Get("origin"),
		further: slices.Compact(q["further"]), provider: q.Get("provider"), renew: q.Has("renew"), step: q.Get("step")}
	unknown := func(host string) bool { return h.siteAt(host) == nil }
	if t.site != "" && (unknown(t.site) || !isCookieSecret(t.binding)) ||
		t.origin != "" && !h.isGateway(t.origin) && unknown(t.origin) ||
		len(t.further) > len(h.cfg.Cluster.Sites()) || slices.ContainsFunc(t.further, unknown) {
		return trip{}, errUnknownSite
	}
	return t, nil
}

// at returns the URL of a step of the trip. Without a host, it is relative.
func (t trip) at(host, path string) string {
	q := url.Values{"to": {t.to}, "further": t.further}
	for name, value := range map[string]string{"site": t.site, "binding": t.binding, "origin": t.origin,
		"provider": t.provider, "step": t.step} {
		if value != "" {
			q.Set(name, value)
		}
	}
	if t.renew {
		q.Set("renew", "1")
	}
	if host != "" {
		path = "https://" + host + path
	}
	return path + "?" + q.Encode()
}

// next returns where a tab goes from a host that has its cookie: to a further host, or to its page.
func (t trip) next(here string) string {
	switch {
	case len(t.further) > 0:
		rest := trip{to: t.to, origin: cmp.Or(t.origin, here), further: t.further[1:]}
		return rest.at(t.further[0], pathSignIn) + "&keep=1"
	case t.origin != "":
		return "https://" + t.origin + t.to
	}
	return t.to
}

// maxReturnPath is the maximum length of the page to which a browser returns.
const maxReturnPath = 16<<10 + len("/.")

// pagePath begins with one slash: //example.com and /\example.com are other hosts for browsers.
var pagePath = lazy.Regexp(`^/([A-Za-z0-9_.~%!$&'()*+,;=:@?-][!-~]*)?$`)

// pageOf returns a link with which a browser requests the same path and query again. RequestURI would encode them anew.
func pageOf(u *url.URL) string {
	link := cmp.Or(u.RawPath, u.EscapedPath())
	if strings.ContainsFunc(link, func(c rune) bool { return c > '~' || c == '\\' || c == '#' }) {
		link = u.EscapedPath() // a link cannot have these, and browsers do not send them
	}
	if !pagePath().MatchString(link) {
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
	if len(path) > maxReturnPath || !pagePath().MatchString(path) ||
		strings.Contains(beforeQuery, `\`) || strings.Contains(path, "#") {
		return "/"
	}
	// The script of a step would make another site's request for a sign-out look like our own. A path with a wrong
	// escape can lead there, too: browsers remove the segment before "..".
	plain, err := url.PathUnescape(beforeQuery)
	if err != nil || strings.Contains(plain, pathWeb) && path != pathDone {
		return "/"
	}
	return path
}
