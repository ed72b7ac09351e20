// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// Request is an HTTPS request to the gateway.
type Request struct{ Method, Path, ContentType, Body, Token string }

// Do sends a request from the agent's host and returns the status and body of the answer. It does not verify the certificate.
func (a *Agent) Do(t testing.TB, r Request) (status int, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), r.Method, "https://"+a.Gateway+r.Path, strings.NewReader(r.Body))
	kit.Check(t, err)
	req.Header.Set("Content-Type", r.ContentType)
	req.Header.Set("Authorization", "Bearer "+r.Token)
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
	if a.host != nil {
		transport.DialContext = func(_ context.Context, _, to string) (net.Conn, error) { return a.host.Dial("", to, Timeout) }
	}
	resp := kit.Must((&http.Client{Transport: transport}).Do(req))(t)
	defer resp.Body.Close()
	b := kit.Must(io.ReadAll(resp.Body))(t)
	return resp.StatusCode, string(b)
}

// Metrics reads the Prometheus metrics from the control socket.
func (a *Agent) Metrics(t testing.TB) string {
	t.Helper()
	c := http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", a.Socket)
	}}}
	defer c.CloseIdleConnections()
	resp := kit.Must(c.Get("http://curfew/metrics"))(t)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("metrics: %s, %v", resp.Status, err)
	}
	return string(body)
}
