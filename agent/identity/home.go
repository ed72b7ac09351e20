// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"cmp"
	"net/http"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/report/page"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// home is the front page of the gateway.
func (h *Handler) home(w http.ResponseWriter, r *http.Request) {
	content := &page.Home{Gateway: cmp.Or(h.gatewayHost(), r.Host), Script: pathBar, SignIn: EnterPath("/")}
	if v := h.cookieSessionOf(r); v.live() {
		if r.Header.Get("Sec-Fetch-User") != "" {
			h.cfg.Table.Touch(v.ID, h.cfg.Clock.Boot())
		}
		h.describeHome(content, r, v)
	} else if v != nil && v.Ended.Reason != session.ReasonSuperseded {
		content.Notice = v.Ended.Explain()
	}
	page.WriteHome(w, content)
}

func (h *Handler) describeHome(content *page.Home, r *http.Request, v *cookieSession) {
	status := h.statusOf(v)
	content.User, content.Left, content.SignOut = v.Identity.Label(), display.Countdown(status.DeadlineLeft.Duration()), pathSignOut
	if v.IdleTimeout > 0 {
		content.Idle = display.Countdown(v.IdleTimeout)
	}
	if content.Extend = SignInPath("/"); !status.Extendable {
		content.Extend, content.Notice = "", "all sessions expire at that time of day, so yours can't be extended"
	}
	if h.cfg.Access.UsesDashboard(v.Session, sourceOf(r)) {
		content.Admin = api.PathAdmin
	}
	h.listServices(content, r, v)
}

const (
	searchFrom   = 10 // services, from which on the front page has a search field
	maxForClient = 30 // services without a link that it shows; the buttons are below them
)

func (h *Handler) listServices(content *page.Home, r *http.Request, v *cookieSession) {
	links := map[string]string{}
	for _, site := range h.cfg.Cluster.Sites() {
		links[site.Service] = cmp.Or(links[site.Service], "https://"+site.hostPort()+"/")
	}
	catalog := h.catalogFor(v.Session, r, true)
	content.Query = r.URL.Query().Get("q")
	content.Search = len(catalog.Services) >= searchFrom || content.Query != ""
	var forClient []page.HomeService
	for _, s := range catalog.Services {
		if !listing.Matches(content.Query, append([]string{s.Name, s.Protocol, s.Host}, s.Nodes...)...) {
			continue
		}
		if s.Host != "" && links[s.Name] == "" {
			continue // one node of an application that is listed with its link
		}
		listed := page.HomeService{Name: s.Name, Protocol: s.Protocol, URL: links[s.Name]}
		if _, named := api.SplitService(s.Name); named == "" && len(catalog.Nodes) > 1 {
			listed.Nodes = listing.FirstFew(s.Nodes, ", ")
		}
		if s.Away {
			listed.Nodes = "an unreachable host"
		}
		switch {
		case s.Closed:
			listed.Closed = endtext.Closed(s.Service, time.UTC).Error()
		case s.Require.Requirement().WithoutAge().Missing(v.Identity, h.logins.now()) != "":
			listed.Missing = "a second factor"
		case s.Missing != "":
			listed.Missing = "a recent sign-in"
		}
		if listed.URL != "" {
			content.Services = append(content.Services, listed)
		} else {
			forClient = append(forClient, listed)
		}
	}
	shown := min(len(forClient), maxForClient)
	content.Services, content.More = append(content.Services, forClient[:shown]...), len(forClient)-shown
}
