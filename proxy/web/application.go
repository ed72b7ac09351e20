// SPDX-License-Identifier: Apache-2.0

package web

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Application is a web application.
type Application struct {
	Name           string   // of its service
	Host           string   // the host name in its URLs, in lower case
	Token          bool     // it gets signed tokens about its users
	TrustedOrigins []string // whose pages may use it in a user's name: https://HOST
	// IdleIgnore has the paths whose requests are not activity. A path that ends in a slash stands for all below it.
	IdleIgnore []string

	Port         int    // in its URLs; 0: the one at which a client has arrived
	WarningBar   bool   // its pages get the script that warns before the end
	UpstreamHost string // the header Host of its requests; empty: as the client sent it
	UpstreamTLS  bool   // its requests arrive over TLS; package proxy sets this

	// Headers has its own request headers, each with its content: subject, issuer, email, name, groups, session or
	// token. With "keep", the client's header passes. With any other word, the header is only removed.
	Headers map[string]string
	// PassGroups has the groups that it learns of. A last * stands for any rest. Nil: all.
	PassGroups *[]string
	// PercentEncode keeps identity headers in ASCII. Otherwise they are UTF-8.
	PercentEncode bool
	// MaxHeaderSize is the maximum length of a line with an identity header, in bytes. 0: 8,190.
	MaxHeaderSize int

	Kubernetes *Kubernetes // nil: an ordinary application

	Agent Agent
}

// Request is what Agent.Admit learns of a request.
type Request struct {
	Session    *session.Session
	Source     netip.AddrPort
	Method     string
	Path       string // as the client sent it, without the query
	Overridden bool   // a header or a parameter names another method
	Upgrade    bool   // it asks to take over its connection, as a websocket does
	End        func() // ends the request, also a stream or a websocket; safe to call from any goroutine at any time
}

// defaultHeaderSize is the longest line that Apache accepts. The limit of nginx is two bytes more.
const defaultHeaderSize = 8190

// room returns how long the value of an identity header can be.
func (a *Application) room(header string) int {
	return cmp.Or(a.MaxHeaderSize, defaultHeaderSize) - len(header) - len(": ")
}

// tokenRoom returns how long a token can be, so that it fits into all headers that carry it.
func (a *Application) tokenRoom() int {
	room := a.room(tokenHeader)
	for name, content := range a.Headers {
		if content == "token" {
			room = min(room, a.room(name))
		}
	}
	return room
}

// visible returns a session with only the groups that the application learns of.
func (a *Application) visible(s *session.Session) *session.Session {
	if a.PassGroups == nil {
		return s
	}
	filtered := *s
	filtered.Identity.Groups = nil
	for _, group := range s.Identity.Groups {
		if slices.ContainsFunc(*a.PassGroups, func(pattern string) bool { return matchesGroup(pattern, group) }) {
			filtered.Identity.Groups = append(filtered.Identity.Groups, group)
		}
	}
	return &filtered
}

func matchesGroup(pattern, group string) bool {
	if prefix, open := strings.CutSuffix(pattern, "*"); open {
		return strings.HasPrefix(group, prefix)
	}
	return group == pattern
}

// Agent decides about the requests to one application, and vouches for their users.
type Agent interface {
	// Admit decides about each request after Gateway.Authorize. Finish is called when an admitted request is over.
	Admit(Request) (finish func(), err error)
	// Sign returns a token about the user of a session, without groups if it would be longer than size.
	Sign(s *session.Session, size int) (string, error)
}
