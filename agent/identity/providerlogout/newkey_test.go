// SPDX-License-Identifier: Apache-2.0

package providerlogout

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

// serveInMemory makes new HTTP clients connect to a handler without a network, which would stop the clock of package synctest.
func serveInMemory(t *testing.T, h http.Handler) {
	l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	server := &http.Server{Handler: h}
	go func() { _ = server.Serve(l) }() // ends with an error when it is closed
	before := http.DefaultTransport
	http.DefaultTransport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		l.conns <- server
		return client, nil
	}}
	t.Cleanup(func() { http.DefaultTransport = before; _ = server.Close() })
}

type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}
func (l *pipeListener) Close() error   { close(l.closed); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// A stranger sends tokens of unknown keys, and so uses up the fetches of the provider's keys, just when the provider has a new key. The provider's
// logout must be accepted all the same, even if the provider hangs up.
func TestLogoutWithANewKey(t *testing.T) {
	f := fakeprovider.Start(t)
	old := f.Key
	var published atomic.Pointer[[]byte] // the agent can ask for the keys at any time
	publish := func(set []byte) { published.Store(&set) }
	publish(jwt.Set(old))
	f.Keys = func() []byte { return *published.Load() }
	synctest.Test(t, func(t *testing.T) {
		serveInMemory(t, f.Server.Config.Handler)
		providers := fakeprovider.Connect(t, f.Config())
		h, revoker := newHandler(t, providers)
		h.cfg.Log = slog.New(slog.DiscardHandler)
		unknown := func(i int) string {
			return old.Sign(t, object{"alg": "ES256", "kid": fmt.Sprint("unknown", i)}, fakeprovider.JSON(t, logoutClaims(f, "x")))
		}
		for i := range 10 { // more than the keys may be fetched at once
			post(t.Context(), h, "192.0.2.67", unknown(i))
		}
		var running sync.WaitGroup
		for i := range 200 { // more than may wait from one source
			running.Go(func() {
				if w := post(t.Context(), h, "192.0.2.66", unknown(i)); w.Code == http.StatusOK {
					t.Error("a token of an unknown key was accepted")
				}
			})
		}
		synctest.Wait()
		f.Key = jwt.NewKey(t, "new")
		publish(jwt.Set(f.Key))
		ctx, hangUp := context.WithCancel(t.Context())
		running.Go(func() {
			if w := post(ctx, h, "192.0.2.1", f.Sign(t, logoutClaims(f, "1"))); w.Code != http.StatusOK {
				t.Errorf("the provider's logout: %d %s", w.Code, w.Body)
			}
		})
		synctest.Wait()
		hangUp()
		running.Wait()
		if n := len(revoker.take()); n != 1 {
			t.Errorf("%d orders", n)
		}
		if w := post(t.Context(), h, "192.0.2.66", unknown(0)); w.Code != http.StatusTooManyRequests {
			t.Errorf("the stranger gets the answer %d", w.Code)
		}
		time.Sleep(2 * time.Hour) // the known keys are too old now
		publish(nil)
		if w := post(t.Context(), h, "192.0.2.1", f.Sign(t, logoutClaims(f, "2"))); w.Code != http.StatusServiceUnavailable || w.Header().Get("Retry-After") == "" {
			t.Errorf("without keys: %d %s", w.Code, w.Body)
		}
		for _, p := range providers.All() {
			p.CloseIdleConnections()
		}
	})
}
