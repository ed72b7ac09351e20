// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// Each refusal is logged with its reason, counted, and reported as an event. Package proxy tests the reasons that clients see.
func TestRefusalsAreLoggedAndCounted(t *testing.T) {
	t.Parallel()
	e := startEcho(t)
	addr, closed := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t)), fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	config := harness.Config{
		Services: service("echo", addr, e.addr, "") + service("broken", closed, unusedAddress(t), ""),
	}
	r := &rig{echo: e, addr: addr, Agent: harness.Start(t, config)}
	_, killed := r.CreateSession(t, "alice", time.Hour)
	r.MustCurfew(t, "kill", "--subject", "alice")
	short, expired := r.CreateSession(t, "bob", time.Second)
	kit.Eventually(t, "the end of the short session", func() bool {
		s, err := r.Control.Session(t.Context(), short.ID.String())
		return err == nil && s.Ended != nil
	})
	_, live := r.CreateSession(t, "carol", time.Hour)
	ca := selfsigned.NewAuthority(t)
	ca.Issue(t, "stranger")
	stranger := harness.Credentials{Cert: ca.File("stranger.pem"), Key: ca.File("stranger.key"), CA: live.CA}
	for _, tc := range []struct {
		service, addr string
		reason        session.Reason
		come          func(t *testing.T, addr string)
	}{
		{"echo", addr, session.ReasonHandshake, sendText("GET / HTTP/1.0\r\n\r\n")},
		{"echo", addr, session.ReasonUnknownKey, refusedWith(stranger)},
		{"echo", addr, session.ReasonKilled, refusedWith(killed)},
		{"echo", addr, session.ReasonAbsolute, refusedWith(expired)},
		{"broken", closed, session.ReasonUpstreamRefused, refusedWith(live)},
		{"echo", addr, session.ReasonHandshakeTime, func(t *testing.T, addr string) {
			config.Extra = "limits: {handshake_timeout: 1s}" // last, so that no other handshake races with it
			r.Configure(t, config)
			r.Stop(t)
			r.Run(t)
			sendText("\x16\x03\x01\x02\x00\x01")(t, addr)
		}},
	} {
		tc.come(t, tc.addr)
		logged := regexp.MustCompile(fmt.Sprintf(`level=WARN msg="connection refused".* service=%s source=127\.0\.0\.1:\d+ reason=%s `, tc.service, tc.reason))
		counted := fmt.Sprintf("curfew_refused_total{reason=%q,service=%q} 1\n", tc.reason, tc.service)
		harness.Eventually(t, string(tc.reason)+" to be reported", func() error {
			if !logged.MatchString(r.Log()) {
				return fmt.Errorf("no such line in the log:\n%s", r.Log())
			}
			if text := r.Metrics(t); !strings.Contains(text, counted) {
				return fmt.Errorf("no metric %s", counted)
			}
			if got := r.MustCurfew(t, "events").Stdout; !strings.Contains(got, "reason="+string(tc.reason)) {
				return fmt.Errorf("no such event:\n%s", got)
			}
			return nil
		})
	}
}

// sendText returns a function that sends text instead of a TLS handshake and waits until the agent closes the connection.
func sendText(text string) func(*testing.T, string) {
	return func(t *testing.T, addr string) {
		t.Helper()
		c := kit.Must(net.Dial("tcp", addr))(t)
		defer c.Close()
		kit.Must(c.Write([]byte(text)))(t)
		_, _ = probe.ReadToEnd(t, c) // any end will do
	}
}

func refusedWith(creds harness.Credentials) func(*testing.T, string) {
	return func(t *testing.T, addr string) {
		t.Helper()
		mustRefuse(t, addr, creds)
	}
}
