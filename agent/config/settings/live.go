// SPDX-License-Identifier: Apache-2.0

//go:build linux

package settings

import (
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
)

// Live has the settings of a running proxy process. It is safe for concurrent use. Nobody may change what it returns.
type Live struct {
	// Initial has the settings of the start. The keys of NeedRestart keep these values.
	Initial *Proxy
	current atomic.Pointer[Proxy]
}

// NewLive returns a Live whose current settings are the initial ones.
func NewLive(initial *Proxy) *Live {
	l := &Live{Initial: initial}
	l.Store(initial)
	return l
}

// Load returns the current settings.
func (l *Live) Load() *Proxy { return l.current.Load() }

// Store replaces them, in a reload or a renewal.
func (l *Live) Store(next *Proxy) { l.current.Store(next) }

// ConnectionLimits returns the longest duration of a connection to a service, zero for no limit, and whether payload
// from the upstream counts as activity.
func (l *Live) ConnectionLimits(service string) (maxDuration time.Duration, countUpstream bool) {
	r := l.Load()
	if s := r.ServiceOf(service); s != nil {
		return s.AbsoluteTimeout, s.IdleCounts == config.IdleCountsBoth
	}
	return 0, r.Sessions.IdleCounts == config.IdleCountsBoth
}

// IdleRules returns the idle timeout of a connection to a service, zero for none, and whether its session ignores its
// activity.
func (l *Live) IdleRules(service string) (timeout time.Duration, ignored bool) {
	if s := l.Load().ServiceOf(service); s != nil {
		return s.IdleTimeout, s.IgnoreActivity
	}
	return 0, false
}
