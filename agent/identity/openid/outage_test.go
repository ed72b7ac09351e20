// SPDX-License-Identifier: Apache-2.0

package openid_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

// An agent that has started during an outage does not make the first user afterwards wait for its next attempt.
func TestWaitingUserEndsThePause(t *testing.T) {
	f := fakeprovider.Start(t)
	var requests atomic.Int32
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) > 1 {
			fmt.Fprintf(w, `{"issuer":"http://%s","authorization_endpoint":%q,"token_endpoint":%[2]q,"jwks_uri":%[2]q}`,
				r.Host, f.URL)
		}
	}))
	t.Cleanup(front.Close)
	c := f.Config()
	c.Issuer = front.URL
	p, err := openid.NewProvider(c, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = p.RunWithFirstRetry(t.Context(), time.Hour) }) // it returns nil
	t.Cleanup(running.Wait)
	kit.Eventually(t, "the provider", func() bool {
		p.WaitReady()
		return p.Ready()
	})
}
