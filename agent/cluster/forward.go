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
// the nodes share an address, a browser may reach another one, which forwards the request and the answer.

// askToForward carries a request to forwarder.Serve of another node.
var askToForward = fanout.Question[forwardedRequest, forwardedAnswer]{Kind: fanout.KindForward, Check: forwardedAnswer.check}

// SignIns knows the requests of a sign-in, and which members can begin one.
type SignIns interface {
	// NodeTagOf returns the tag of the node where the sign-in of a request began: see Node.NodeTag.
	NodeTagOf(*http.Request) string
	// WriteUnreachable answers a request whose sign-in began at a node that does not answer.
	WriteUnreachable(http.ResponseWriter, *http.Request)
	// Begins reports whether a request is the first step of a sign-in.
	Begins(*http.Request) bool
	// HasRoom reports whether this node can store a session.
	HasRoom() bool
	// Deputies returns the IDs of the members that offer the same sign-ins as this node, the best first.
	Deputies() []string
}

// localSignIns serves the sign-ins of this node.
type localSignIns struct {
	http.Handler
	SignIns
}

// forwarder forwards requests, and serves forwarded ones. It is safe for concurrent use.
type forwarder struct {
	fanout  *fanout.Fanout
	log     *slog.Logger
	members *roster.Roster
	here    atomic.Pointer[localSignIns] // nil until Handler is called
}

// newForwarder returns a forwarder. The caller makes Serve the handler of askToForward.
func newForwarder(f *fanout.Fanout, log *slog.Logger) *forwarder {
	return &forwarder{fanout: f, log: log, members: f.Members}
}

// Tag returns the tag of this node. Secrets of sign-ins begin with it, so that other nodes know where the sign-in began.
func (f *forwarder) Tag() string { return f.members.Self().ID.Short() }

// Handler returns a handler that forwards requests to the node where their sign-in began. The handler here answers all
// other requests, and those from other nodes.
func (f *forwarder) Handler(here http.Handler, signIns SignIns) http.Handler {
	f.here.Store(&localSignIns{here, signIns})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if a, ok := f.askDeputy(r, signIns); ok {
			a.write(w)
			return
		}

		node := f.nodeOf(signIns.NodeTagOf(r))
		if node == "" {
			here.ServeHTTP(w, r)
			return
		}
		a, err := f.askToServe(r, node)
		if err != nil {
			f.log.Warn("no response from the node where a sign-in started", "node", f.members.NameOf(node),
				"path", strings.SplitN(r.URL.Path, "/", 3)[1], "error", err)
			signIns.WriteUnreachable(w, r)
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
	return askToForward.AskOne(r.Context(), f.fanout, node, request)
}

// Serve answers a forwarded request, if it is about a sign-in that began, or may begin, at this node. Ready says
// whether this node may create sessions.
func (f *forwarder) Serve(ctx context.Context, request forwardedRequest, ready bool) (forwardedAnswer, error) {
	r, err := request.toHTTP(ctx)
	if err != nil {
		return forwardedAnswer{}, fmt.Errorf("forwarded request: %w", err)
	}

	here := f.here.Load()
	mayServe := here != nil && (here.NodeTagOf(r) == f.Tag() || (ready && here.Begins(r) && here.HasRoom()))
	if !mayServe {
		return forwardedAnswer{}, errors.New("forwarded request: the sign-in didn't start on this node")
	}

	w := &recorder{header: http.Header{}}
	here.ServeHTTP(w, r)
	return forwardedAnswer{Status: max(w.status, http.StatusOK), Header: w.header, Body: w.body.Bytes()}, nil
}
