// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// steppedClock is a gate and a clock whose coarse time moves only in step.
type steppedClock struct {
	*fakes
	now atomic.Int64
}

func (c *steppedClock) Coarse() session.Instant { return session.Instant(c.now.Load()) }
func (c *steppedClock) step(d time.Duration)    { c.now.Add(int64(d)) }

func (c *steppedClock) Register(record *session.Connection, client, upstream *net.TCPConn) (
	func(session.Reason, error), error) {
	record.Activity.Now, record.Activity.LastPayload = c.Coarse, nil
	return c.fakes.Register(record, client, upstream)
}

// A Redis client with its own TLS stands for passthrough, and for a tracker that has lost track.
func TestUnreadableDatabaseHasTheIdleRulesOfTCP(t *testing.T) {
	const hello, idleTimeout = "\x16 a handshake", 20 * time.Second
	for name, version := range tlsVersions {
		t.Run(name, func(t *testing.T) {
			clock, servers, done := new(steppedClock), make(chan net.Conn, 1), make(chan struct{})
			address := upstream(t, func(c *net.TCPConn) {
				servers <- c
				<-done
			})
			defer close(done)
			r := newRig(t, func(r *rig, c *Config) {
				clock.fakes, c.Clock, c.Gate = r.fakes, clock, clock
				c.Services = []Service{{Name: "db", Protocol: ProtocolRedis, TLS12: true,
					Listen: []string{r.addr("db")}, Upstream: Upstream{Address: address}}}
			})
			client, server := r.dialVersion("db", version), <-servers
			_ = server.SetDeadline(time.Now().Add(patience))
			pass := func(from, to net.Conn, data string) {
				exchange(t, from, data, "")
				exchange(t, to, "", data)
			}
			pass(client, server, hello)
			_, relayed, _ := r.events()
			idle := func() bool {
				now := clock.Coarse()
				return now.Sub(relayed[0].Connection.Activity.Latest(now, idleTimeout)) > idleTimeout
			}

			for range 30 {
				clock.step(2 * time.Second)
				pass(server, client, strings.Repeat("row", 4<<10))
			}
			if idle() {
				t.Error("a download of a minute is idle")
			}
			for range 12 {
				clock.step(5 * time.Second)
				pass(client, server, "ping")
				pass(server, client, "pong")
			}
			if !idle() {
				t.Error("a minute of heartbeats is activity")
			}
		})
	}
}
