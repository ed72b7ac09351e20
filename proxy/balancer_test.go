// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// balancerRig trusts 127.0.0.1. Its service "db" echoes, with TLS and at "plain".
func balancerRig(t *testing.T, limits Limits) *rig {
	up := listenTCP(t, "127.0.0.1:0")
	t.Cleanup(func() { up.Close() })
	go func() {
		for c, err := up.Accept(); err == nil; c, err = up.Accept() {
			go func() { _, _ = io.Copy(c, c); c.Close() }()
		}
	}()
	return newRig(t, func(r *rig, c *Config) {
		c.Limits, r.agent.Balancer = limits, netip.MustParseAddr("127.0.0.1")
		c.Services = []Service{{Name: "db", Listen: []string{r.addr("db")}, ListenPlain: []string{r.addr("plain")},
			Upstream: Upstream{Address: up.Addr().String()}}}
	})
}

// sendFirst connects to a named address, and sends the first bytes.
func (r *rig) sendFirst(name, first string) net.Conn {
	r.t.Helper()
	c, err := net.Dial("tcp", r.addrs[name])
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(patience))
	if _, err := io.WriteString(c, first); err != nil {
		r.t.Fatal(err)
	}
	return c
}

func (r *rig) firstRefusal(reason session.Reason) Refused {
	r.t.Helper()
	var got []Refused
	kit.Eventually(r.t, "a refusal", func() bool { got, _, _ = r.events(); return len(got) > 0 })
	if got[0].Reason != reason {
		r.t.Errorf("refused with %v, want %s", got[0].Err, reason)
	}
	return got[0]
}

func headerOf(client string) string { return "PROXY TCP4 " + client + " 10.0.0.1 1000 443\r\n" }

func TestBalancerHeaderInPiecesAndWithPayload(t *testing.T) {
	r := balancerRig(t, Limits{})
	r.mu.Lock()
	r.byAddr[netip.MustParseAddr("10.0.0.9")] = r.sess
	r.mu.Unlock()
	header := headerOf("10.0.0.9")
	c := r.sendFirst("plain", header[:3])
	kit.Eventually(t, "the wait for the header", func() bool { return r.proxy.headers.Len() == 1 })
	_, _ = io.WriteString(c, header[3:]+"ping") // the read below fails, too
	got := make([]byte, 4)
	if _, err := io.ReadFull(c, got); err != nil || string(got) != "ping" {
		t.Errorf("%q, %v", got, err)
	}
}

func TestBalancerClientsHaveTheirOwnLimits(t *testing.T) {
	r := balancerRig(t, Limits{UnauthenticatedPerSource: 1})
	for _, client := range []string{"10.0.0.7", "10.0.0.8", "10.0.0.9"} {
		r.sendFirst("db", headerOf(client))
	}
	kit.Eventually(t, "three handshakes", func() bool { return r.proxy.slots.Len() == 3 })
	r.sendFirst("db", headerOf("10.0.0.9"))
	if got := r.firstRefusal(session.ReasonTooMany); got.Source.Addr().String() != "10.0.0.9" {
		t.Errorf("refused %v", got.Source)
	}
}

func TestBalancerHeadersThatWaitAreLimited(t *testing.T) {
	r := balancerRig(t, Limits{Unauthenticated: 2})
	for range 3 {
		r.sendFirst("db", "PROXY ") // and no accept waits for it
	}
	r.firstRefusal(session.ReasonTooMany)
}

func TestBalancerBadHeaders(t *testing.T) {
	for name, tc := range map[string]struct {
		sent   string
		closes bool
		want   session.Reason
	}{
		"too slow":  {"PROXY TCP4", false, reasonNoProxyHeader},
		"cut short": {"PROXY TCP4", true, session.ReasonHandshake},
		"too long":  {"PROXY " + strings.Repeat("x", 200), false, session.ReasonHandshake},
	} {
		t.Run(name, func(t *testing.T) {
			limits := Limits{}
			if tc.want == reasonNoProxyHeader {
				limits.Handshake = 100 * time.Millisecond
			}
			r := balancerRig(t, limits)
			if c := r.sendFirst("db", tc.sent); tc.closes {
				c.Close()
			}
			r.firstRefusal(tc.want)
		})
	}
}

// A balancer that names no client must not lend its own address, also not if a session is bound to that.
func TestBalancerWithoutAClientGetsNoService(t *testing.T) {
	local := "\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00"
	for _, header := range []string{"", "PROXY UNKNOWN\r\n", local} {
		r := balancerRig(t, Limits{})
		_ = tls.Client(r.sendFirst("db", header), r.tlsConfig(r.client)).Handshake() // the refusal counts
		r.firstRefusal(reasonNoProxyHeader)

		r = balancerRig(t, Limits{})
		r.mu.Lock()
		r.byAddr[netip.MustParseAddr("127.0.0.1")] = r.sess
		r.mu.Unlock()
		r.sendFirst("plain", header+"ping")
		r.firstRefusal(reasonNoProxyHeader)
	}
}

// A client without a certificate that waits for the server is no health check.
func TestSilentStrangerIsNoCheck(t *testing.T) {
	r := balancerRig(t, Limits{})
	c := tls.Client(r.sendFirst("db", headerOf("10.0.0.9")), r.tlsConfig())
	if _, err := c.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "certificate required") {
		t.Errorf("the client reads %v", err)
	}
	r.firstRefusal(session.ReasonNoCertificate)
}

func TestWindDownClosesIdleBrowsersAndServesNewOnes(t *testing.T) {
	r, client := webRig(t, func(http.ResponseWriter, *http.Request) {})
	idle, idleConn := r.http2(t)
	text(t, r.as(t, idle, "alice", "/", nil))
	busy := r.sendFirst("app", "\x16")
	kit.Eventually(t, "two connections", func() bool { return r.proxy.live.len() == 2 })
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- r.proxy.WindDown(ctx) }()
	kit.Eventually(t, "the idle connection to close", func() bool { return idleConn.Err() != nil })
	if resp := r.as(t, client, "alice", "/", nil); resp.StatusCode != http.StatusOK {
		t.Errorf("a new browser gets %s", resp.Status)
	}
	busy.Close()
	if err := <-done; err != nil || r.proxy.Health() == nil {
		t.Errorf("WindDown: %v; health: %v", err, r.proxy.Health())
	}
}
