// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestStopTellsDatabaseClientsWhy(t *testing.T) {
	for _, tc := range []struct {
		protocol      string
		request, sent string // by the client, and by the upstream
		want          string
	}{
		{ProtocolPostgres, pgStartup, pgMessage('Z', "I"), "57P01"},
		{ProtocolRedis, "", "+PONG\r\n", "-ERR"},
	} {
		// The two versions use different relays.
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			t.Run(tc.protocol+", "+tls.VersionName(version), func(t *testing.T) {
				noLeaks(t)
				to := upstream(t, func(c *net.TCPConn) {
					_, _ = io.WriteString(c, tc.sent) // the client reads it, or the test fails
					_, _ = io.Copy(io.Discard, c)
				})
				r := newRig(t, func(r *rig, c *Config) {
					c.Services = []Service{{Name: "db", Listen: []string{r.addr("db")}, Protocol: tc.protocol, TLS12: true,
						Upstream: Upstream{Address: to}}}
				})
				c := r.dialVersion("db", version)
				kit.Must(io.WriteString(c, tc.request))(t)
				kit.Must(io.ReadFull(c, make([]byte, len(tc.sent))))(t)
				kit.Eventually(t, "the relay to begin", r.isRelaying)

				r.stopNow()
				text, err := io.ReadAll(c)
				if err != nil || !strings.Contains(string(text), tc.want) ||
					!strings.Contains(string(text), "curfew: the proxy is shutting down") {
					t.Errorf("the client reads %q and %v", text, err)
				}
				r.wantRelease(1, session.ReasonDrain)
			})
		}
	}
}

func TestStopDoesNotWaitForAClientThatDoesNotRead(t *testing.T) {
	noLeaks(t)
	to := upstream(t, func(c *net.TCPConn) {
		_, _ = io.WriteString(c, "$400000000\r\n") // a reply that never ends
		endless(make(chan error, 1))(c)
	})
	r := newRig(t, func(r *rig, c *Config) {
		c.Services = []Service{{Name: "db", Listen: []string{r.addr("db")}, Protocol: ProtocolRedis,
			Upstream: Upstream{Address: to}}}
	})
	c := r.dial("db")
	fillBuffers(t, r)

	r.stopNow()
	r.wantRelease(1, session.ReasonDrain)
	if _, err := io.Copy(io.Discard, c); !probe.IsEnd(t, err) {
		t.Error("the client's stream looks complete")
	}
}

// stopNow stops the proxy as if its drain timeout had elapsed.
func (r *rig) stopNow() {
	ctx, cancel := context.WithCancel(r.t.Context())
	cancel()
	if r.proxy.WindDown(ctx) == nil {
		r.t.Error("WindDown reports no open connections")
	}
}

// isRelaying reports whether a connection has passed its start-up.
func (r *rig) isRelaying() bool {
	for _, c := range r.proxy.live.snapshot() {
		c.mu.Lock()
		f, relaying := c.flow, c.pumps != nil
		c.mu.Unlock()

		// A flow relays the data of the start-up first, and can only say goodbye once its loop has taken it over.
		if f != nil {
			f.loop.mu.Lock()
			relaying = int(f.slot) < len(f.loop.slots) && f.loop.slots[f.slot].flow == f
			f.loop.mu.Unlock()
		}
		if relaying {
			return true
		}
	}
	return false
}
