// SPDX-License-Identifier: Apache-2.0

// Package forward brings the steps of a sign-in to the node where it began, because only that node can complete it. If
// the nodes share an address, a browser may reach another one, which forwards the request and the answer. The package
// forwards nothing else, and knows no session.
package forward

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/internal/members/fanout"
	"github.com/curfew-proxy/curfew/agent/internal/members/roster"
)

// Question carries a request to Forwarder.Serve of another node.
var Question = fanout.Question[Request, Answer]{Kind: fanout.KindForward, Check: Answer.check}

// Config is what a Forwarder needs. The fields are described in cluster.Config.
type Config struct {
	Fanout      *fanout.Fanout
	Log         *slog.Logger
	NodeTagOf   func(*http.Request) string
	Unreachable http.HandlerFunc
	Deputies    Deputies
}

// Forwarder forwards requests, and serves forwarded ones. It is safe for concurrent use.
type Forwarder struct {
	cfg     Config
	members *roster.Roster
	signIn  atomic.Pointer[http.Handler] // serves sign-ins here; nil until Handler is called
}

// New returns a Forwarder. The caller makes Serve the handler of Question.
func New(c Config) *Forwarder { return &Forwarder{cfg: c, members: c.Fanout.Members} }

// Tag returns the tag of this node. Secrets of sign-ins begin with it, so that other nodes know where the sign-in began.
func (f *Forwarder) Tag() string { return f.members.Self().ID.Short() }

// Handler returns a handler that forwards requests to the node where their sign-in began. The handler here answers all
// other requests, and those from other nodes.
func (f *Forwarder) Handler(here http.Handler) http.Handler {
	f.signIn.Store(&here)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if a, ok := f.askDeputy(r); ok {
			a.write(w)
			return
		}

		node := f.nodeOf(f.cfg.NodeTagOf(r))
		if node == "" {
			here.ServeHTTP(w, r)
			return
		}
		a, err := f.askToServe(r, node)
		if err != nil {
			f.cfg.Log.Warn("the node where a sign-in began does not answer", "node", f.members.NameOf(node),
				"path", strings.SplitN(r.URL.Path, "/", 3)[1], "error", err)
			f.cfg.Unreachable(w, r)
			return
		}
		a.write(w)
	})
}

// nodeOf returns the other member with a tag, or "".
func (f *Forwarder) nodeOf(tag string) roster.ID {
	if tag == "" || tag == f.Tag() {
		return ""
	}

	for _, m := range f.members.Others() {
		if m.ID.Short() == tag {
			return m.ID
		}
	}
	return ""
}

func (f *Forwarder) askToServe(r *http.Request, node roster.ID) (Answer, error) {
	request, err := requestOf(r)
	if err != nil {
		return Answer{}, err
	}
	return Question.AskOne(r.Context(), f.cfg.Fanout, node, request)
}

// Serve answers a forwarded request, if it is about a sign-in that began, or may begin, at this node. Ready says
// whether this node may create sessions.
func (f *Forwarder) Serve(ctx context.Context, request Request, ready bool) (Answer, error) {
	r, err := request.toHTTP(ctx)
	if err != nil {
		return Answer{}, fmt.Errorf("forwarded request: %w", err)
	}

	here := f.signIn.Load()
	mayServe := here != nil && (f.cfg.NodeTagOf(r) == f.Tag() || (ready && f.servesAsDeputy(r)))
	if !mayServe {
		return Answer{}, errors.New("forwarded request: the sign-in did not begin at this node")
	}

	w := &recorder{header: http.Header{}}
	(*here).ServeHTTP(w, r)
	return Answer{Status: max(w.status, http.StatusOK), Header: w.header, Body: w.body.Bytes()}, nil
}
