// SPDX-License-Identifier: Apache-2.0

//go:build linux

package web

import (
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// serveSessionID starts an application on a host. It answers with the ID of the session.
func serveSessionID(t *testing.T, n *harness.Node, addr string) {
	t.Helper()
	l := kit.Must(n.Host.Listen(addr))(t)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, r.Header.Get("X-Curfew-Session"))
	})}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
}

// The gateway's host leads to one node, and the application's to another, through a forwarded port.
func TestBrowserSessionOnTwoNodes(t *testing.T) {
	t.Parallel()
	hosts := harness.NewNetwork(t, 2)
	gateway, upstream := fmt.Sprintf("%s:%d", hosts.Addr(0), harness.GatewayPort), hosts.Addr(1)+":9100"
	options := sso.ProviderOptions(gateway)
	options.On = hosts.Hosts[0].Do
	c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Net: hosts, URL: "https://" + gateway,
		Extra: sso.ProviderYAML(t, oidc.Start(t, options).Issuer, "", ""), Services: sso.WebService("wiki", upstream,
			", public_port: 443")})
	first, second := c.Nodes[0], c.Nodes[1]
	serveSessionID(t, second, upstream)
	_, creds := first.CreateSession(t, "operator", time.Hour)
	roots := x509.NewCertPool()
	if ca, err := os.ReadFile(creds.CA); err != nil || !roots.AppendCertsFromPEM(ca) {
		t.Fatalf("no root certificate: %v", err)
	}
	b := oidc.NewBrowser("alice", roots)
	b.On(func(addr string) (net.Conn, error) {
		if strings.HasPrefix(addr, "wiki.") {
			addr = second.Gateway
		}
		return first.Host.Dial("", addr, harness.Timeout)
	})
	open := func(link string, status int) string {
		t.Helper()
		page, err := b.Walk(t.Context(), link, nil)
		if err != nil || page.Status != status {
			t.Fatalf("%s: %+v, %v", link, page, err)
		}
		return page.Body
	}
	open("https://wiki.curfew.test:444/.curfew/sign-in", http.StatusForbidden)
	id := open("https://wiki.curfew.test/.curfew/sign-in", http.StatusOK)
	if extended := open("https://wiki.curfew.test/.curfew/sign-in", http.StatusOK); extended == id || b.Passwords < 2 {
		t.Errorf("an extension with %d passwords has left the session %s", b.Passwords, id)
	}
	sso.WaitForText(t, "wiki", func() harness.Result { return first.Curfew(t, "sessions", "-o", "json") })
	if k, r := first.KillJSON(t, "--service", "wiki", "--wait", harness.Timeout.String()); r.Code != 0 || len(k.Sessions) != 1 {
		t.Errorf("kill: %+v", r)
	}
	open("https://wiki.curfew.test/", http.StatusUnauthorized)
}
