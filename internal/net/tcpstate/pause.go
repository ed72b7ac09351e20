// SPDX-License-Identifier: Apache-2.0

package tcpstate

import (
	"cmp"
	"errors"
	"net"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Limits on a pause of the network that a connection outlives.
const (
	DefaultPause = 30 * time.Minute
	MaxPause     = 24 * time.Hour // bpf/timers.h has it, too
)

// probeInterval is the time between two keepalive probes. It is short enough for firewalls that drop idle flows.
const probeInterval = 15 * time.Second

// KeepAlive makes the kernel probe an idle peer. Linux gives up after MaxPause, so use WatchPause. Other systems give
// up a little after DefaultPause.
func KeepAlive(tcp *net.TCPConn) error {
	probes := net.KeepAliveConfig{Enable: true, Idle: probeInterval, Interval: probeInterval, Count: 127}
	return errors.Join(tcp.SetKeepAliveConfig(probes), setUserTimeout(tcp, MaxPause))
}

// WatchPause calls end if the peer of one of the sockets has been out of reach for longer than limit; zero means
// DefaultPause. It looks at their states about once in that time, until stop is called.
//
// TCP_USER_TIMEOUT cannot do this: it also ends a connection whose peer answers but does not read, as in psql | less.
func WatchPause(limit time.Duration, look func() []State, end func()) (stop func()) {
	limit = cmp.Or(limit, DefaultPause) + 2*probeInterval // the silence begins before the pause, and ends after it
	return wait.Recheck(limit, func() time.Duration {
		left := limit
		for _, s := range look() {
			if !s.Closed {
				left = min(left, limit+s.RetryAfter-s.Silence)
			}
		}
		if left <= 0 {
			end()
		}
		return left
	})
}

// maxRetryInterval is the longest time that Linux waits before it repeats data, or probes a full peer.
const maxRetryInterval = 2 * time.Minute

// TwoRetries returns the time within which a socket with KeepAlive makes two more attempts to reach a silent peer.
func (s State) TwoRetries() time.Duration {
	const slack = 5 * time.Second

	if s.PeerFull {
		return 2*maxRetryInterval + slack
	}
	first := max(s.RetryAfter, probeInterval)
	second := min(max(2*s.RetryAfter, probeInterval), maxRetryInterval)
	return first + second + slack
}
