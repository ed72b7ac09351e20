// SPDX-License-Identifier: Apache-2.0

//go:build linux

package gateway

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// addressedPipe is an end of a net.Pipe with a TCP address.
type addressedPipe struct{ net.Conn }

func (addressedPipe) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

func TestOnlyRevocationsDelayAStop(t *testing.T) {
	cert := selfsigned.Certificate(t, "agent.test")
	for path, want := range map[string]time.Duration{"/events": shutdownStep, "/kill": shutdownTimeout} {
		synctest.Test(t, func(t *testing.T) {
			s := New(Config{Addr: &net.TCPAddr{}, Misdirected: func(string) bool { return false },
				Log:     slog.New(slog.DiscardHandler),
				Revokes: func(r *http.Request) bool { return r.URL.Path == "/kill" },
				Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })})
			near, far := net.Pipe()
			defer far.Close()
			go s.Take(tls.Server(addressedPipe{near}, &tls.Config{Certificates: []tls.Certificate{cert}}))
			go func() {
				client := tls.Client(far, &tls.Config{InsecureSkipVerify: true})
				_, _ = io.WriteString(client, "GET "+path+" HTTP/1.1\r\nHost: a\r\n\r\n") // without it, the time is wrong
				_, _ = io.Copy(io.Discard, client)
			}()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			began := time.Now().Add(time.Second)
			if err := s.Run(ctx); err != nil || time.Since(began) != want {
				t.Errorf("%s: stopped after %v, want %v; %v", path, time.Since(began), want, err)
			}
		})
	}
}
