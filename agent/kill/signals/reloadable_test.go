// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// A changed configuration is used at once. If nothing has changed, the running polls continue.
func TestReload(t *testing.T) {
	var before, after atomic.Int64
	polled := func(n *atomic.Int64) string {
		server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body) // without this, the server does not notice that the client is gone
			n.Add(1)
			<-r.Context().Done()
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	config := func(url string) Config {
		return Config{Log: slog.New(slog.DiscardHandler), Transmitters: []Transmitter{{
			Name: "idp", Issuer: "https://idp.example", Audience: "us", MaxAge: time.Hour, JWKSURI: url + "/keys", PollURL: url, Access: Access{Token: strings.Repeat("t", 40)}}}}
	}
	l := NewReloadable()
	take := func(c Config) *Signals {
		t.Helper()
		use, err := l.Prepare(c)
		if err != nil {
			t.Fatal(err)
		}
		use()
		return l.current.Load().Signals
	}
	first, second := config(polled(&before)), config(polled(&after))
	used := take(first)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- l.Run(ctx) }()
	defer stop()
	kit.Eventually(t, "the first is polled", func() bool { return before.Load() == 1 })
	if take(first) != used {
		t.Error("the same configuration was replaced")
	}
	take(second)
	kit.Eventually(t, "the second is polled", func() bool { return after.Load() == 1 })
	if before.Load() != 1 {
		t.Errorf("the first was polled %d times", before.Load())
	}
	bad := config("https://idp.example")
	bad.Transmitters[0].CA = []byte("x")
	if _, err := l.Prepare(bad); err == nil {
		t.Error("an invalid configuration was accepted")
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
