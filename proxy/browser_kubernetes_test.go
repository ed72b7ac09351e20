// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/web"
)

// clusterRig serves a stand-in for an API server. The package test/suites/kubernetes has a real one.
func clusterRig(t *testing.T, token, provider string, server http.HandlerFunc) *rig {
	r, _ := webRig(t, server, func(c *Config) {
		c.Gateway = []string{fmt.Sprintf("127.0.0.1:%d", 10_000+lastPort.Add(1))}
		c.Services[0].Application.Kubernetes = &web.Kubernetes{Service: "app",
			Token: func() string { return token }, Provider: func(*session.Session) string { return provider }}
	})
	r.addrs["gateway"] = r.proxy.cfg.Gateway[0]
	return r
}

// askCluster sends a request with these protocols in ALPN, and returns the status and the body.
func (r *rig) askCluster(t *testing.T, protocols []string, path, header string) string {
	t.Helper()

	config := r.tlsConfig(r.client)
	config.ServerName = "app.test"
	config.NextProtos = protocols
	c, err := tls.Dial("tcp", r.addrs["gateway"], config)
	return text(t, ask(t, c, err, "GET "+path+" HTTP/1.1\r\n"+header+"\r\n"))
}

var privateTunnel = []string{alpnCurfew, alpnAccounts, api.ALPNKubernetes}

const atLocalPort = "Host: 127.0.0.1:1\r\n"

func TestClusterGetsNoCredentialOfTheClient(t *testing.T) {
	r := clusterRig(t, "of-agent", "sso", func(w http.ResponseWriter, r *http.Request) { _ = r.Header.Write(w) })

	got := r.askCluster(t, privateTunnel, "/api", atLocalPort+"Authorization: Bearer hers\r\nCookie: a=hers\r\n"+
		"Sec-WebSocket-Protocol: base64url.bearer.authorization.k8s.io.hers, v5.channel, v4.channel\r\n"+
		"X-Remote-User: hers\r\nConnection: Impersonate-User\r\n")

	for _, want := range []string{"Authorization: Bearer of-agent\r", "Impersonate-User: curfew:sso:",
		"Sec-Websocket-Protocol: v5.channel, v4.channel\r"} {
		if !strings.Contains(got, want) || strings.Contains(got, "hers") {
			t.Errorf("the server needs %q, and nothing of hers:\n%s", want, got)
		}
	}
}

func TestClusterRefusals(t *testing.T) {
	for name, tc := range map[string]struct {
		token, provider string
		protocols       []string
		header, want    string
	}{
		"no tunnel":       {"t", "sso", []string{alpnHTTP, api.ALPNKubernetes}, atLocalPort, "requires a local port"},
		"an older client": {"t", "sso", []string{alpnCurfew, alpnAccounts}, atLocalPort, "other users may be able to reach"},
		"a page": {"t", "sso", privateTunnel, atLocalPort + "Origin: https://evil.test\r\n",
			"doesn't serve browsers"},
		"DNS rebinding": {"t", "sso", privateTunnel, "Host: evil.test:1\r\n", "doesn't serve browsers"},
		"--as-group":    {"t", "sso", privateTunnel, atLocalPort + "Impersonate-Group: a\r\n", "omit --as"},
		"no token":      {"", "sso", privateTunnel, atLocalPort, "the agent has no token"},
		"no provider":   {"t", "", privateTunnel, atLocalPort, "doesn't recognize your session's identity provider"},
	} {
		t.Run(name, func(t *testing.T) {
			r := clusterRig(t, tc.token, tc.provider, func(http.ResponseWriter, *http.Request) {
				t.Error("the request has reached the cluster")
			})

			got := r.askCluster(t, tc.protocols, "/api", tc.header)
			if !strings.Contains(got, `"kind":"Status"`) || !strings.Contains(got, tc.want) {
				t.Errorf("%s, want %q", got, tc.want)
			}
		})
	}
}

func TestOnlyTheClusterItselfRejectsTheToken(t *testing.T) {
	r := clusterRig(t, "t", "sso", func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/apis/metrics") {
			w.Header().Set("X-Kubernetes-Pf-Flowschema-Uid", "1")
		}
		http.Error(w, "Unauthorized", http.StatusUnauthorized)
	})

	for path, rejected := range map[string]bool{
		"/api":                                  true,
		"/api/v1/namespaces/a/pods/proxy":       true,
		"/api/v1/namespaces/a/pods/b/proxy/c":   false,
		"/api/v1/namespaces/a/services/b/proxy": false,
		"/api/v1/nodes/a/proxy/":                false,
		"/api/v1/namespaces/a/pods/b/log":       false,
		"/apis/metrics.k8s.io/v1beta1":          false,
	} {
		got := r.askCluster(t, privateTunnel, path, atLocalPort)
		if strings.Contains(got, "rejected the agent's token") != rejected || (got == "401 Unauthorized") == rejected {
			t.Errorf("%s: %s", path, got)
		}
	}
}
