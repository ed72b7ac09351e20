// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"encoding/base64"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

// setProxyEnv sets variables, given as NAME=VALUE with spaces between them, and clears the other proxy variables.
func setProxyEnv(t *testing.T, variables string) {
	for v := range strings.FieldsSeq("HTTPS_PROXY= https_proxy= NO_PROXY= no_proxy= " + variables) {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv(name, value)
	}
}

// behindProxy gives an agent a name that only a proxy knows, and returns the address of that proxy.
func behindProxy(t *testing.T, a *fakeAgent) string {
	resolver := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = resolver })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("no name server")
	}}
	target := a.addr.String()
	a.addr, _ = ParseAddress("agent.test:8443")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Proxy-Authorization") != "Basic "+base64.StdEncoding.EncodeToString([]byte("alice:secret@")) {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		if r.Method != http.MethodConnect || r.RequestURI != "agent.test:8443" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		agent, err := net.Dial("tcp", target)
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		client, _, _ := w.(http.Hijacker).Hijack()
		defer client.Close()
		_, _ = io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
		go func() { _, _ = io.Copy(agent, client); _ = agent.Close() }()
		_, _ = io.Copy(client, agent)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func TestConnectionsGoThroughTheProxy(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	setProxyEnv(t, "HTTPS_PROXY=http://alice:secret%40@"+behindProxy(t, a))
	tunnel, _ := openTunnel(t, a) // trust on first use, and the API
	var out lines
	if err := connectStdio(t, tunnel, strings.NewReader("hello"), &out); err != nil || out.String() != "hello" {
		t.Errorf("Stdio: %q, %v", out.String(), err)
	}
	resp, err := (&http.Client{Transport: tunnel.agent.Transport()}).Get("https://agent.test:8443" + api.PathInfo)
	if err != nil {
		t.Fatalf("the transport of administrators: %v", err)
	}
	_ = resp.Body.Close()
	for _, login := range []func(context.Context, LoginConfig) (api.Session, error){Login, LoginDevice} {
		_, err := login(t.Context(), LoginConfig{Agent: tunnel.agent, BindAddress: true})
		if _, direct := errors.AsType[*net.DNSError](err); !direct {
			t.Errorf("the agent was asked to admit the address of the proxy: %v", err)
		}
	}
}

func TestProxyErrorsSayWhatToDo(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	at := behindProxy(t, a)
	for value, want := range map[string]string{
		"http://alice:secret@":    "status 407",
		"http://alice:secret%40@": "403 Forbidden; if this computer can reach the agent without the proxy, add other.test",
		"https://alice:secret@":   "tls:",
		"http://alice:secret%@":   "is not a valid",
		"http://alice:secret#@":   "is not a valid",
		"ftp://alice:secret@":     "is not a valid",
	} {
		setProxyEnv(t, "https_proxy="+value+at)
		_, err := probe(t.Context(), Address{host: "other.test", port: DefaultPort})
		if got := describe(err); !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("%s: %s, want %s", value, got, want)
		}
	}
}
