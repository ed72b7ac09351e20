// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"sync"
)

// WindDown closes connections when they are idle, like Drain. But it serves new ones until ctx is done, and closes
// them after their first requests. It returns when ctx is done.
func (s *Server) WindDown(ctx context.Context) {
	// Only Shutdown closes idle HTTP/2 connections, and no server accepts after it. So a second server takes over.
	next := New(s.Config)
	next.http.SetKeepAlivesEnabled(false)
	s.next.Store(next)
	var draining sync.WaitGroup
	defer draining.Wait()
	draining.Go(func() { s.Drain(ctx) })
	_ = next.Run(ctx) // its Accept fails only when it is closed
}

// CloseAfterRequests makes the next request on each connection its last one. Idle connections stay until their timeout,
// because a request can be on its way.
func (s *Server) CloseAfterRequests() { s.retired.Store(true) }
