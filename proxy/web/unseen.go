// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"strings"
	"time"
)

// A cookie covers all pages of a host, and a request doesn't say which page has made it. So one page with the script
// makes the requests of all stop counting, and one page in which the script can't see the user makes them count again.
const (
	watchedCookie = cookiePrefix + "watched"
	// unseenCookie begins the names of the second kind of cookie. An obstacle follows. The script sets some, too.
	unseenCookie = cookiePrefix + "unseen-"
	// unseenFor is how long a page without the script is assumed to be open, unless its session lasts longer.
	unseenFor = 24 * time.Hour

	// knownCookie says that the browser has come to a host since the bar was turned on there.
	knownCookie = cookiePrefix + "bar"
	knownFor    = 400 * 24 * time.Hour // browsers allow no more
)

// obstacle says why the script can't see the user of a page.
type obstacle string

const (
	byPolicy      obstacle = "policy"
	byNoTransform obstacle = "no-transform"
	byEncoding    obstacle = "encoding"
	byType        obstacle = "type"
	byMarkup      obstacle = "markup"
	byOrigin      obstacle = "origin"
	byAge         obstacle = "age" // the page may be older than the bar

	// Only the script knows these.
	byMeta  obstacle = "meta"
	byCache obstacle = "cache"
	byFrame obstacle = "frame" // the pointer is on a frame of another origin
)

const includeScript = `add <script src="` + barPath + `"></script> to the page's head`

// advice has the obstacles that an administrator can remove.
var advice = map[obstacle]struct{ cause, remedy string }{
	byPolicy: {"its Content-Security-Policy or Integrity-Policy blocks the script",
		"allow 'self' in connect-src; in script-src, use a nonce, or allow 'self' without 'strict-dynamic'; " +
			"send no Integrity-Policy"},
	byOrigin: {"it belongs to another host and calls this one through trusted_origins",
		"if that host has the warning bar, give this service idle_ignore: [/]"},
	byNoTransform: {"it has Cache-Control: no-transform", "remove that directive, or " + includeScript},
	byEncoding:    {"its Content-Encoding isn't gzip", "make the application honor Accept-Encoding"},
	byType:        {"it has no valid Content-Type", "make the application send one"},
	byMarkup:      {"its first 32 KiB have no safe place for the script", includeScript},
	byMeta:        {"a Content-Security-Policy in a meta element blocks the script's reports", "allow 'self' in connect-src"},
	byCache:       {"the application's service worker has cached it without the script, and may serve that copy", includeScript},
}

// isWatched reports whether the script sees the user in all pages of a request's host. Any value of a cookie counts,
// and Request.Cookie would skip some.
func (s *Server) isWatched(r *http.Request, app *Application) bool {
	var watched, unseen bool
	for _, line := range r.Header["Cookie"] {
		for cookie := range strings.SplitSeq(line, ";") {
			name, _, _ := strings.Cut(strings.TrimSpace(cookie), "=")
			watched = watched || name == watchedCookie
			why, found := strings.CutPrefix(name, unseenCookie)
			if !found || obstacle(why) == byFrame && r.Header.Get("Upgrade") != "" { // a websocket is judged for good
				continue
			}

			unseen = true
			if obstacle(why) == byMeta || obstacle(why) == byCache {
				s.warnOnce(app, obstacle(why))
			}
		}
	}
	return watched && !unseen
}

// noteNewcomer marks a browser that comes without a session cookie. That lasts as long as the tabs, even after its
// session, so the browser has no page from before the bar.
func noteNewcomer(w http.ResponseWriter, r *http.Request, app *Application) {
	if app.WarningBar && !connOf(r).tunnel() && !hasCookie(r, cookiePrefix+"session") && !hasCookie(r, knownCookie) {
		setCookie(w.Header(), knownCookie, knownFor)
	}
}

func hasCookie(r *http.Request, name string) bool { return len(r.CookiesNamed(name)) > 0 }

// addBar edits a response. If the browser then may have a page without the script, its requests count again.
func (s *Server) addBar(r *http.Response) {
	user := userOf(r.Request)
	countAgain := func(why obstacle) { setCookie(r.Header, unseenCookie+string(why), max(unseenFor, user.left)) }

	if why := user.bar.editResponse(r); why != "" {
		countAgain(why)
		s.warnOnce(user.app, why, "path", rawPath(r.Request.URL))
	}
	if user.bar.navigation && !user.bar.known {
		countAgain(byAge)
		setCookie(r.Header, knownCookie, knownFor)
	}
}

func setCookie(h http.Header, name string, life time.Duration) {
	cookie := http.Cookie{Name: name, Value: "1", Path: "/", Secure: true, HttpOnly: true,
		SameSite: http.SameSiteLaxMode, MaxAge: int(life.Seconds())}
	h.Add("Set-Cookie", cookie.String())
}

// warnOnce tells the administrator about an obstacle, once for each service.
func (s *Server) warnOnce(app *Application, why obstacle, details ...any) {
	if _, again := s.warned.LoadOrStore([2]string{app.Name, string(why)}, true); again {
		return
	}
	s.Log.With(details...).Warn("the warning bar can't watch a page, so forgotten tabs can keep their sessions alive",
		"service", app.Name, "cause", advice[why].cause, "hint", advice[why].remedy)
}
