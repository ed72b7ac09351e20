// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// cancelTime is how long a connector that stops still serves cancels.
const cancelTime = 2 * time.Second

// stopper cuts users' connections before the connector's own. A database goes on with a statement when its client is
// gone, so the members must still be able to cancel it. It is safe for concurrent use.
type stopper struct {
	users     context.Context
	cutUsers  context.CancelFunc
	databases atomic.Int64 // open connections to them
}

func newStopper() *stopper {
	s := new(stopper)
	s.users, s.cutUsers = context.WithCancel(context.Background())
	return s
}

// begin returns the context of a connection. The caller must call done at its end.
func (s *stopper) begin(ctx context.Context, r dialout.Request) (_ context.Context, done func()) {
	var databases int64
	if r.Database {
		databases = 1
	}
	s.databases.Add(databases)
	cutBy := s.users
	if r.Server != "" { // a cancel
		cutBy = ctx
	}
	own, cancel := context.WithCancel(cutBy)
	stop := context.AfterFunc(ctx, cancel)
	return own, func() {
		stop()
		cancel()
		s.databases.Add(-databases)
	}
}

// stop cuts and refuses users' connections, and returns when the members have had time for their cancels.
func (s *stopper) stop() {
	wait := s.databases.Load() > 0
	s.cutUsers()
	if wait {
		time.Sleep(cancelTime)
	}
}
