// SPDX-License-Identifier: Apache-2.0

package page

import (
	_ "embed"
	"html/template"
	"net/http"
	"sync"
)

var (
	//go:embed home.html
	homeText string
	//go:embed home.css
	homeRules string

	home = sync.OnceValue(func() *template.Template {
		return template.Must(template.New("home").Parse(homeText))
	})
	homeStyle  = style + homeRules
	homePolicy = "default-src 'none'; style-src " + hashSource(homeStyle) + "; script-src 'self'; " +
		"connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)

// Home is the front page of a gateway.
type Home struct {
	Gateway string // as `curfew login` takes it
	Script  string // the path of the script that warns before the end
	SignIn  string // the link, if nobody is signed in

	User     string // empty if nobody is signed in
	Left     string // the time until the session's deadline
	Idle     string // its idle timeout, or empty
	Notice   string // a sentence without a full stop, or empty; without User: why the last session has ended
	Extend   string // the link, or empty if a new session would not last longer
	SignOut  string // the action of the form
	Admin    string // the link to the dashboard, or empty
	Services []HomeService
	Search   bool   // the page has a search field
	Query    string // its text
	More     int    // services that are left out
}

// HomeService is a service on the front page. Only web applications have a URL.
type HomeService struct{ Name, Protocol, URL, Missing, Nodes, Closed string }

// WriteHome answers a request with the front page.
func WriteHome(w http.ResponseWriter, h *Home) {
	w.Header().Set("Content-Security-Policy", homePolicy)
	w.Header().Set("Referrer-Policy", "same-origin")
	writeHeader(w, http.StatusOK)
	_ = home().Execute(w, struct { // the browser may be gone
		*Home
		Style template.CSS
	}{h, template.CSS(homeStyle)})
}
