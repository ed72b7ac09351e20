// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"context"
	"errors"
	"time"
)

// refreshInterval is the time between two calls of Config.Refresh.
const refreshInterval = 2 * time.Second

var errOvertaken = errors.New("superseded by a reload")

// refreshNow offers the settings in use with the changes of Config.Refresh, if there are any. After a failure the next
// call tries again.
func (s *Supervisor) refreshNow(ctx context.Context) {
	base := s.accepted.Load()
	content := s.cfg.Refresh(base)
	if content == nil {
		return
	}
	next := *base
	next.Content = content
	if _, err := s.offer(ctx, next, base); err != nil && ctx.Err() == nil && !errors.Is(err, errOvertaken) {
		s.retryLog.Warn(s.log, "changed files are not in use yet", "error", err)
	}
}

// overtaken reports whether an offer would undo a reload. The proxy process can still accept one that has timed out.
func (w *watched) overtaken(o *offer) bool {
	return o.base != nil && (o.base != w.accepted.Load() || len(w.offered) > 0)
}
