// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

var fired = &session.EndedError{ID: session.NewID(), End: session.End{Reason: session.ReasonKilled, Message: "fired"}}

// pgMessage returns a message of a PostgreSQL server.
func pgMessage(typ byte, body string) string {
	return string(binary.BigEndian.AppendUint32([]byte{typ}, uint32(4+len(body)))) + body
}

// told ends the only relayed connection of r, and reports whether the client was told.
func (r *rig) told() bool {
	r.t.Helper()
	var relayed []Relayed
	kit.Eventually(r.t, "the relay begins", func() bool {
		_, relayed, _ = r.events()
		return len(relayed) == 1
	})
	done := make(chan bool, 1)
	kit.Eventually(r.t, "the relay takes a goodbye", func() bool {
		return relayed[0].Connection.Relay.Goodbye(fired, func(told bool) { done <- told })
	})
	select {
	case told := <-done:
		return told
	case <-time.After(patience):
		r.t.Fatal("the goodbye is never done")
		return false
	}
}

func TestGoodbye(t *testing.T) {
	ready := pgMessage('Z', "I")
	for _, tc := range []struct {
		name, protocol string
		sent           string // by the upstream
		text           string // that the client reads after that
		err            string // how its stream ends; empty: complete
	}{
		{"PostgreSQL", ProtocolPostgres, ready, "57P01", ""},
		{"PostgreSQL in a message", ProtocolPostgres, ready + ready[:3], "", "revoked certificate"},
		{"Redis", ProtocolRedis, "+PONG\r\n", "-ERR curfew: ", ""},
		{"Redis in a reply", ProtocolRedis, "*2\r\n$1\r\na\r\n", "", "revoked certificate"},
		{"any other", ProtocolTCP, "hello", "", "revoked certificate"},
	} {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			if version == tls.VersionTLS12 && tc.err != "" {
				continue // a reset
			}
			t.Run(tc.name+", "+tls.VersionName(version), func(t *testing.T) {
				noLeaks(t)
				to := upstream(t, func(c *net.TCPConn) {
					_, _ = io.WriteString(c, tc.sent) // the client reads it, or the test fails
					_, _ = io.Copy(io.Discard, c)
				})
				r := newRig(t, func(r *rig, c *Config) {
					c.Services = []Service{{Name: "db", Listen: []string{r.addr("db")}, Protocol: tc.protocol, TLS12: true, Upstream: Upstream{Address: to}}}
				})
				c := r.dialVersion("db", version)
				if tc.protocol == ProtocolPostgres {
					_, _ = io.WriteString(c, pgStartup) // the read fails, too
				}
				if _, err := io.ReadFull(c, make([]byte, len(tc.sent))); err != nil {
					t.Fatal(err)
				}
				if !r.told() {
					t.Error("the client was not told")
				}
				text, err := io.ReadAll(c)
				if !strings.Contains(string(text), tc.text) || tc.text != "" && !strings.Contains(string(text), "fired") || tc.text == "" && len(text) > 0 {
					t.Errorf("the client reads %q", text)
				}
				if (err == nil) != (tc.err == "") || err != nil && !strings.Contains(err.Error(), tc.err) {
					t.Errorf("the client's stream ends with %v, want %q", err, tc.err)
				}
				r.wantRelease(1, session.ReasonDestroyed)
			})
		}
	}
}

// TestNoGoodbyeInAGap checks that a client gets a reset if it does not read. The gate has dropped some of its
// data, so a goodbye would follow a gap.
func TestNoGoodbyeInAGap(t *testing.T) {
	noLeaks(t)
	failed := make(chan error, 1)
	to := upstream(t, func(c *net.TCPConn) { endless(failed)(c) })
	r := newRig(t, func(r *rig, c *Config) {
		c.Services = []Service{{Name: "db", Listen: []string{r.addr("db")}, Upstream: Upstream{Address: to}}}
	})
	c := r.dial("db")
	fillBuffers(t, r)
	r.wantInterrupted()
	if _, err := io.Copy(io.Discard, c); !probe.IsEnd(t, err) {
		t.Error("the client's stream looks complete")
	}
	<-failed
}

// What a client has sent may be incomplete when its connection ends. It must not look complete to the upstream.
func TestUpstreamSeesTheCut(t *testing.T) {
	noLeaks(t)
	ends := make(chan error, 1)
	to := upstream(t, func(c *net.TCPConn) {
		_, err := io.Copy(io.Discard, c)
		ends <- err
	})
	r := newRig(t, func(r *rig, c *Config) {
		c.Services = []Service{{Name: "db", Listen: []string{r.addr("db")}, Upstream: Upstream{Address: to}}}
	})
	c := r.dial("db")
	if _, err := io.WriteString(c, "half of a file"); err != nil {
		t.Fatal(err)
	}
	kit.Eventually(t, "the data is on its way", func() bool {
		_, relayed, _ := r.events()
		return len(relayed) == 1 && relayed[0].Connection.Activity.BytesFromClient.Load() > 0
	})
	if !r.told() {
		t.Error("the client was not told")
	}
	if err := <-ends; !probe.IsEnd(t, err) {
		t.Error("the stream looks complete")
	}
}

// FuzzGoodbyeSize checks that a notice leaves room for the longest message around it, inside two layers of TLS.
func FuzzGoodbyeSize(f *testing.F) {
	f.Add(strings.Repeat("\x00é", 300))
	f.Fuzz(func(t *testing.T, reason string) {
		const around = 40 + 4*(recordHeader+recordTail+8)
		end := &session.EndedError{End: session.End{Reason: session.ReasonKilled, Message: reason}}
		for _, r := range []Refused{{Err: end}, {Reason: session.ReasonStepUp, Service: reason}} {
			if text := explain(r).String(); len(text) > maxGoodbye-around || strings.ContainsAny(text, "\x00\r\n") {
				t.Errorf("%d bytes: %q", len(text), text)
			}
		}
	})
}

// The relay resets a client in the middle of a message. A kill must not report that connection as gone already.
func TestClientThatCannotBeToldIsInterrupted(t *testing.T) {
	noLeaks(t)
	r, server := pgRig(t, func(*Service) {})
	c := r.dialVersion("db", tls.VersionTLS12)
	pgLogIn(t, c)
	exchange(t, c, pgMessage('Q', "slow"), pgMessage('N', ""))
	part := pgReady + pgMessage('N', "a notice")[:7]
	_, _ = io.WriteString(server.busy.Load(), part) // the read fails, too
	exchange(t, c, "", part)
	r.wantInterrupted()
}

// wantInterrupted ends the only relayed connection of r, whose client is connected and cannot be told.
func (r *rig) wantInterrupted() {
	r.t.Helper()
	if r.told() {
		r.t.Error("told")
	}
	if _, relayed, _ := r.events(); !relayed[0].Connection.Interrupted() {
		r.t.Error("the connection counts as gone already")
	}
}
