// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

// An agent that has started during an outage does not make the first user afterwards wait for its next attempt.
func TestWaitingUserEndsThePause(t *testing.T) {
	idp := fakesaml.New(t)
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) > 1 {
			_, _ = w.Write(idp.Metadata())
		}
	}))
	t.Cleanup(server.Close)
	c := idp.Config()
	c.Metadata, c.MetadataURL = nil, server.URL
	p, err := saml.NewProvider(c, slog.New(slog.DiscardHandler))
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
