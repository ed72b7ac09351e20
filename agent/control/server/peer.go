// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
)

// errNoCredentials means that the user of a connection is unknown.
var errNoCredentials = errors.New("the caller's user is unknown")

// peer is the process at the other end of a control connection.
type peer struct {
	uid uint32
	pid int32
	err error // set if the user is unknown; then nothing is allowed
}

type peerKey struct{}

// withPeer is http.Server.ConnContext. It asks the kernel for the process that has connected (SO_PEERCRED). So another process that
// gets the descriptor later has no more rights than that one.
func withPeer(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, peerKey{}, peerOf(c))
}

// admit refuses all callers but root and Config.Owner. The mode of the socket does the same; this holds also if
// somebody changes the mode.
func (s *Server) admit(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p, ok := r.Context().Value(peerKey{}).(peer)
		if !ok {
			p.err = errNoCredentials
		}
		trusted := p.uid == 0 || p.uid == s.cfg.Settings.Initial.Owner
		if p.err != nil || !trusted {
			s.cfg.Log.Warn("control request refused", "uid", p.uid, "pid", p.pid, "path", r.URL.Path, "err", p.err)
			writeError(w, &api.Error{
				Code:    api.CodeForbidden,
				Message: fmt.Sprintf("user %d isn't allowed to use the control socket", p.uid),
				Hint:    "run the command as root",
			})
			return
		}
		next.ServeHTTP(w, r)
	})
}
