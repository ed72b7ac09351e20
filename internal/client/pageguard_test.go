// SPDX-License-Identifier: Apache-2.0

package client

import (
	"crypto/tls"
	"io"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	connprobe "github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestTCPPortRefusesOnlyForeignPages(t *testing.T) {
	const greeting = "the server speaks first\n"

	a, _ := newFakeAgent(t, "127.0.0.1:0")
	a.offer(api.Service{Name: "db", Protocol: "tcp", KnownAs: &[]string{"search.internal:9200"}})
	a.mu.Lock()
	a.serve = func(c *tls.Conn) {
		_, _ = io.WriteString(c, greeting)
		_, _ = io.Copy(c, c)
	}
	a.mu.Unlock()
	u := startUp(t, signedIn(t, a))

	post := func(host, origin string) string {
		path := strings.Repeat("a", 4*smallBuffer)
		return "POST /" + path + " HTTP/1.1\r\nHost: " + host + "\r\nOrigin: " + origin + "\r\n\r\n"
	}
	for _, tc := range []struct {
		sent    string
		refused bool
	}{
		{post("localhost", "https://evil.test"), true},
		{post("evil.test", "http://evil.test"), true},
		{post("localhost", "http://localhost:3000"), false},
		{post("search.internal:9200", "http://search.internal:9200"), false},
		{"GET /half-a-request", false},
	} {
		c := dial(t, u.Services["db"])
		if _, err := io.ReadFull(c, make([]byte, len(greeting))); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(c, tc.sent); err != nil {
			t.Fatal(err)
		}

		echo := make([]byte, len(tc.sent))
		n, err := io.ReadFull(c, echo)
		if tc.refused && (n > 0 || !connprobe.IsEnd(t, err)) || !tc.refused && string(echo) != tc.sent {
			t.Errorf("%.20q…%q: %d bytes came back: %v", tc.sent, tc.sent[max(len(tc.sent)-50, 0):], n, err)
		}
	}
	kit.Eventually(t, "the notification", func() bool { return strings.Contains(u.saw.String(), "another site") })
}
