// SPDX-License-Identifier: Apache-2.0

package client

import (
	"net"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client/foreignpage"
)

// errForeignPage names no page, because the page would choose the text of the user's notification.
var errForeignPage = &api.Error{Code: api.CodeBadRequest,
	Message: "refused a browser request that came from another site or named another host",
	Hint:    "to use this port in a browser, open it as localhost or 127.0.0.1"}

// pageGuard applies a foreignpage.Guard to a local connection. Only the connection's reader may call check.
type pageGuard struct {
	guard   foreignpage.Guard
	ahead   int // the next bytes that the guard has seen already
	refused atomic.Bool
}

// newPageGuard returns nil unless the service has protocol: tcp. The agent understands the other protocols.
func newPageGuard(s api.Service, local net.Conn) *pageGuard {
	if s.Protocol != "tcp" {
		return nil
	}

	g := &pageGuard{}
	for _, address := range append([]string{local.LocalAddr().String()}, s.KnownAddresses()...) {
		if host, _, err := net.SplitHostPort(address); err == nil {
			g.guard.Hosts = append(g.guard.Hosts, host)
		}
	}
	return g
}

// check takes bytes that were just read from input, and returns an error if they must not be passed on. G may be nil.
func (g *pageGuard) check(p []byte, input *readAhead) error {
	if g == nil || g.guard.Finished() {
		return nil
	}

	seen := min(g.ahead, len(p))
	g.ahead -= seen
	isAllowed := g.guard.Allows(p[seen:])

	// A head can be longer than one read. Its rest has usually arrived, and the server then gets none of it.
	if isAllowed && g.ahead == 0 && g.guard.InHead() {
		rest := input.peekArrived()
		g.ahead = len(rest)
		isAllowed = g.guard.Allows(rest)
	}

	if !isAllowed {
		g.refused.Store(true)
		return errForeignPage
	}
	return nil
}

func (g *pageGuard) hasRefused() bool { return g != nil && g.refused.Load() }
