// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// allEnds returns an error for each reason in the source.
func allEnds(t *testing.T) (ends []error) {
	source, err := os.ReadFile("../internal/session/reason.go")
	noError(t, err)

	for _, match := range regexp.MustCompile(`Reason = "([^"]+)"`).FindAllSubmatch(source, -1) {
		end := session.End{Reason: session.Reason(match[1])}
		if end.Explain() != string(end.Reason) {
			ends = append(ends, &session.EndedError{End: end})
		} else {
			ends = append(ends, session.Refuse(end.Reason, nil))
		}
	}
	return ends
}

// wayIn is a client, and what it can be told.
type wayIn struct {
	protocol        string
	tunnel          bool
	request, answer string
	refusal, end    bool // whether these have a text; otherwise they have an alert
}

var waysIn = []wayIn{
	{protocol: ProtocolPostgres, request: pgStartup, answer: pgMessage('Z', "I"), refusal: true, end: true},
	{protocol: ProtocolPostgres, tunnel: true, request: pgStartup, answer: pgMessage('Z', "I"), refusal: true, end: true},
	{protocol: ProtocolRedis, request: "*1\r\n$4\r\nPING\r\n", answer: "+PONG\r\n", refusal: true, end: true},
	{protocol: ProtocolSSH, request: "SSH-2.0-a\r\n", answer: "SSH-2.0-b\r\n", refusal: true},
	{protocol: ProtocolSSH, tunnel: true, request: "SSH-2.0-a\r\n", answer: "SSH-2.0-b\r\n"},
	{protocol: ProtocolTCP, request: "ping", answer: "pong"},
}

// nextAnswer is a Policy that takes each answer from a channel.
type nextAnswer chan error

func (a nextAnswer) Authorize(session.Session, string, netip.AddrPort) (string, error) {
	return "", <-a
}

func TestEveryReasonReachesEveryClient(t *testing.T) {
	for _, way := range waysIn {
		t.Run(fmt.Sprint(way.protocol, ", tunnel: ", way.tunnel), func(t *testing.T) {
			to := upstream(t, func(c *net.TCPConn) {
				_, _ = c.Read(make([]byte, 1))
				_, _ = io.WriteString(c, way.answer) // the client reads it, or the test fails
				_, _ = io.Copy(io.Discard, c)
			})
			policy := make(nextAnswer, 1)
			r := newRig(t, func(r *rig, c *Config) {
				c.Policy = policy
				c.Services = []Service{{Name: "db", Listen: []string{r.addr("db")}, Protocol: way.protocol,
					Upstream: Upstream{Address: to}}}
			})

			config := r.tlsConfig(r.client)
			if way.tunnel {
				config.NextProtos = []string{alpnCurfew}
			}
			dial := func(answer error) net.Conn {
				policy <- answer
				c, err := tls.Dial("tcp", r.addrs["db"], config)
				noError(t, err)
				noError(t, c.SetDeadline(time.Now().Add(patience)))
				_, _ = io.WriteString(c, way.request) // the read fails, too
				return c
			}

			for i, why := range allEnds(t) {
				wantTold(t, dial(why), orReason(session.ReasonDenied, why), way.refusal)

				c := dial(nil)
				_, err := io.ReadFull(c, make([]byte, len(way.answer)))
				noError(t, err)
				kit.Eventually(t, "the relay takes a goodbye", func() bool {
					_, relayed, _ := r.events()
					return len(relayed) > i && relayed[i].Connection.Relay.Goodbye(why, func(bool) {})
				})
				wantTold(t, c, why, way.end)
			}
		})
	}
}

// crypto/tls sends no alert with a reason. A tunnel that it ends must still not look complete.
func TestGoodbyeCutsATunnelUnderFIPSOnly(t *testing.T) {
	kit.UnderFIPSOnly(t, func() {
		const answer = "+PONG\r\n"
		to := upstream(t, func(c *net.TCPConn) {
			_, _ = c.Read(make([]byte, 1))
			_, _ = io.WriteString(c, answer) // the client reads it, or the test fails
			_, _ = io.Copy(io.Discard, c)
		})
		r := newRig(t, func(r *rig, c *Config) {
			c.Services = []Service{{Name: "db", Listen: []string{r.addr("db")}, Protocol: ProtocolRedis,
				Upstream: Upstream{Address: to}}}
		})

		tcp, err := net.Dial("tcp", r.addrs["db"])
		noError(t, err)
		defer tcp.Close()
		noError(t, tcp.SetDeadline(time.Now().Add(patience)))
		config := r.tlsConfig(r.client)
		config.NextProtos = []string{alpnCurfew}
		below := &endWatcher{Conn: tcp}
		c := tls.Client(below, config)

		_, err = io.WriteString(c, "*1\r\n$4\r\nPING\r\n")
		noError(t, err)
		_, err = io.ReadFull(c, make([]byte, len(answer)))
		noError(t, err)
		kit.Eventually(t, "the relay takes a goodbye", func() bool {
			_, relayed, _ := r.events()
			return len(relayed) > 0 && relayed[0].Connection.Relay.Goodbye(allEnds(t)[0], func(bool) {})
		})

		text, _ := io.ReadAll(c) // a reset is fine, too
		if len(text) == 0 || !below.ended {
			t.Errorf("the client reads %q; the stream ends without close_notify: %v", text, below.ended)
		}
	})
}

// endWatcher notes the end of a TCP stream. After close_notify, crypto/tls does not read that far.
type endWatcher struct {
	net.Conn
	ended bool
}

func (w *endWatcher) Read(p []byte) (int, error) {
	n, err := w.Conn.Read(p)
	w.ended = err != nil
	return n, err
}

// wantTold reads a connection to its end, and closes it.
func wantTold(t *testing.T, c net.Conn, why error, withText bool) {
	t.Helper()
	defer c.Close()

	text := endtext.Of("db", session.ReasonOf(why), why)
	want := tls.AlertError(text.Alert).Error()
	if withText {
		want = text.Message
	}
	if got, err := probe.ReadToEnd(t, c); !strings.Contains(fmt.Sprint(string(got), err), want) {
		t.Errorf("%v: the client reads %q and the error %v, want %q", why, got, err, want)
	}
}
