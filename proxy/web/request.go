// SPDX-License-Identifier: Apache-2.0

package web

import (
	"errors"
	"net/http"
	"strings"

	"github.com/curfew-proxy/curfew/internal/session"
)

// serve serves a request of a browser or a program.
func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor == 2 {
		growStack()
	}
	c := connOf(r)
	r.TLS = &c.state
	var sent func()
	if c.streams != nil {
		c.streams.Begin()
		defer func() {
			if sent == nil {
				c.streams.End()
			} else {
				c.streams.EndUnflushed(sent)
			}
		}()
	}
	if s.retired.Load() && r.Header.Get("Upgrade") == "" { // a change of the protocol has a Connection header of its own
		w.Header().Set("Connection", "close")
		c.dismissed.Store(true)
	}
	user, answer := s.route(c, w, r)
	sent = s.withinBudget(c, w, r, func() {
		if answer != nil {
			c.limit(answer, w, r)
		} else {
			s.serveUser(c, w, r, user)
		}
	})
}

// serveUser serves a request for the application.
func (s *Server) serveUser(c *conn, w http.ResponseWriter, r *http.Request, user *signedIn) {
	complete := false
	defer func() {
		if !complete && !r.ProtoAtLeast(1, 1) { // in HTTP/1.0, an orderly close makes a cut response look complete
			c.Abort()
		}
	}()
	s.forward(w, s.withUse(r, user.app), user)
	complete = true
}

// route returns the user of a request for the application. For any other request, it returns the proxy's own answer.
func (s *Server) route(c *conn, w http.ResponseWriter, r *http.Request) (*signedIn, http.HandlerFunc) {
	app := c.application()
	if app.Kubernetes != nil {
		return s.routeToCluster(c, app, r)
	}
	var local string
	if c.tunnel() {
		if fromWebPage(r) {
			return nil, closing(text(http.StatusForbidden,
				"curfew: this port is for programs; in a browser, open https://"+c.publicHost(app)+"/"))
		}
		local = r.Host
		r.Host = c.publicHost(app)
	}
	if answer := checkTarget(c, app, r); answer != nil {
		return nil, answer
	}
	noteNewcomer(w, r, app)
	if s.Pages.Owns(r.URL.Path) {
		return nil, s.Pages.ServeHTTP
	}
	if app.answerPreflight(w, r) {
		return nil, func(http.ResponseWriter, *http.Request) {}
	}
	key, signIn := s.credential(c, r)
	if key == nil {
		return nil, signIn(nil)
	}
	if err := app.checkOrigin(r); err != nil && !c.tunnel() {
		return nil, text(http.StatusForbidden, err.Error())
	}
	// The second look-up finds a session that has taken over since the first.
	for range 2 {
		user, err := s.Sessions(*key)
		if err != nil {
			return nil, closing(signIn(err)) // the connection may belong to the session that has ended
		}
		if err = c.authorize(user); err == nil {
			if err := app.checkImpersonation(r.Header, &user); err != nil {
				return nil, text(http.StatusForbidden, err.Error())
			}
			return &signedIn{session: &user, app: app, local: local, tokens: &c.tokens, left: c.gateway.Left(user)}, nil
		} else if !errors.Is(err, ErrOtherSession) {
			return nil, closing(func(w http.ResponseWriter, r *http.Request) { s.Pages.Refuse(w, r, err) })
		}
	}
	return nil, closing(repeat)
}

func (c *conn) authorize(user session.Session) error {
	if id, known := c.gateway.Session(); known && id != user.ID {
		return ErrOtherSession
	}
	err := c.gateway.Authorize(user)
	if err == nil && c.owner.Load() == nil {
		c.owner.Store(&person{user.Identity.Issuer, user.Identity.Subject})
	}
	return err
}

// checkTarget returns the answer to a request that is not for a path of the application, or nil.
func checkTarget(c *conn, app *Application, r *http.Request) http.HandlerFunc {
	switch {
	case c.http2() != (r.ProtoMajor == 2):
		return closing(text(http.StatusHTTPVersionNotSupported, "the request doesn't use the protocol negotiated "+
			"in the TLS handshake"))
	case strings.Contains(r.RequestURI, " "): // HTTP/2 can carry it, and the application would read another line
		return text(http.StatusBadRequest, "the request target contains a space")
	case isHost(r.Host, app.Host) && targetsPath(r):
		return nil
	}
	answer := text(http.StatusMisdirectedRequest, "this connection only serves paths on https://"+app.Host)
	if c.http2() && app.Host != "" {
		return answer // browsers try it for all hosts of the certificate, and it is still good for its own
	}
	return closing(answer)
}

// isHost reports whether the Host header of a request has a name, and at most a port besides.
func isHost(header, name string) bool {
	host, port, _ := strings.Cut(header, ":")
	return host != "" && strings.EqualFold(host, name) && strings.Trim(port, "0123456789") == ""
}

// targetsPath reports whether a request is for a path of its host. An application could find another host in any other
// target.
func targetsPath(r *http.Request) bool {
	return r.Method != http.MethodConnect && r.URL.Opaque == "" && strings.HasPrefix(r.URL.Path, "/")
}

// repeat makes a browser send its request again. Unlike status 421, all browsers follow a redirect.
func repeat(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Location", "https://"+r.Host+rawTarget(r.URL)) // a path can look like a host: //example.com
	if connOf(r).tunnel() {
		makeRelative(w.Header(), r.Host)
	}
	w.WriteHeader(http.StatusTemporaryRedirect)
}

// closing returns an answer after which the connection takes no new requests. HTTP/2 sends GOAWAY for it.
func closing(answer http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		answer(w, r)
	}
}

func text(status int, message string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, message, status) }
}
