// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

// This file brings the steps of a sign-in to the node where it began, because only that node can complete it. If
// the nodes share an address, a browser may reach another one, which forwards the request and the answer. The package
// forwards nothing else, and knows no session.

// askToForward carries a request to Forwarder.Serve of another node.
var askToForward = fanout.Question[forwardedRequest, forwardedAnswer]{Kind: fanout.KindForward, Check: forwardedAnswer.check}

// forwardConfig is what a Forwarder needs. The fields are described in cluster.Config.
type forwardConfig struct {
	Fanout      *fanout.Fanout
	Log         *slog.Logger
	NodeTagOf   func(*http.Request) string
	Unreachable http.HandlerFunc
	Deputies    Deputies
}

// forwarder forwards requests, and serves forwarded ones. It is safe for concurrent use.
type forwarder struct {
	cfg     forwardConfig
	members *roster.Roster
	signIn  atomic.Pointer[http.Handler] // serves sign-ins here; nil until Handler is called
}

// newForwarder returns a Forwarder. The caller makes Serve the handler of Question.
func newForwarder(c forwardConfig) *forwarder { return &forwarder{cfg: c, members: c.Fanout.Members} }

// Tag returns the tag of this node. Secrets of sign-ins begin with it, so that other nodes know where the sign-in began.
func (f *forwarder) Tag() string { return f.members.Self().ID.Short() }

// Handler returns a handler that forwards requests to the node where their sign-in began. The handler here answers all
// other requests, and those from other nodes.
func (f *forwarder) Handler(here http.Handler) http.Handler {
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
func (f *forwarder) nodeOf(tag string) roster.ID {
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

func (f *forwarder) askToServe(r *http.Request, node roster.ID) (forwardedAnswer, error) {
	request, err := requestOf(r)
	if err != nil {
		return forwardedAnswer{}, err
	}
	return askToForward.AskOne(r.Context(), f.cfg.Fanout, node, request)
}

// Serve answers a forwarded request, if it is about a sign-in that began, or may begin, at this node. Ready says
// whether this node may create sessions.
func (f *forwarder) Serve(ctx context.Context, request forwardedRequest, ready bool) (forwardedAnswer, error) {
	r, err := request.toHTTP(ctx)
	if err != nil {
		return forwardedAnswer{}, fmt.Errorf("forwarded request: %w", err)
	}

	here := f.signIn.Load()
	mayServe := here != nil && (f.cfg.NodeTagOf(r) == f.Tag() || (ready && f.servesAsDeputy(r)))
	if !mayServe {
		return forwardedAnswer{}, errors.New("forwarded request: the sign-in did not begin at this node")
	}

	w := &recorder{header: http.Header{}}
	(*here).ServeHTTP(w, r)
	return forwardedAnswer{Status: max(w.status, http.StatusOK), Header: w.header, Body: w.body.Bytes()}, nil
}
