// SPDX-License-Identifier: Apache-2.0

//go:build linux

package oidc_test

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

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
)

// serveSessionID starts an application on a host. It answers with the ID of the session.
func serveSessionID(t *testing.T, n *harness.Node, addr string) {
	t.Helper()
	l, err := n.Host.Listen(addr)
	if err != nil {
		t.Fatal(err)
	}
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
	options := providerOptions(gateway)
	options.On = hosts.Hosts[0].Do
	c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Net: hosts, URL: "https://" + gateway,
		Extra: providerYAML(t, oidc.Start(t, options).Issuer, "", ""), Services: webService("wiki", upstream,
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
	waitForText(t, "wiki", func() harness.Result { return first.Curfew(t, "sessions", "-o", "json") })
	if k, r := first.KillJSON(t, "--service", "wiki"); r.Code != 0 || len(k.Sessions) != 1 {
		t.Errorf("kill: %+v", r)
	}
	open("https://wiki.curfew.test/", http.StatusUnauthorized)
}

// An administrator who keeps working is not idle. The polling of the dashboard is.
func TestOnlyActionsKeepAnAdministratorSignedIn(t *testing.T) {
	t.Parallel()
	const idle = 6 * time.Second
	d := deploy(t, webService("wiki", "127.0.0.1:9", ""), "",
		fmt.Sprintf("sessions: {idle_timeout: %s}\nadmins: [{allow: 'true', roles: [view, kill]}]\n", idle))
	b := d.browser(t)
	b.visit(t, "https://"+d.agent.Gateway+"/admin/")
	b.passProvider(t, d, "carol")
	b.await(t, "location.pathname", "/admin/")
	s := d.onlySession(t)
	harness.Eventually(t, "actions to keep the session alive", func() error {
		status := b.eval(t, `fetch("v1/kill", {method: "POST", headers: {"Content-Type": "application/json"},
			body: '{"subject": "carol", "dry_run": true}'}).then(r => r.status)`)
		if status != "200" {
			t.Fatalf("status %s after %v", status, time.Since(s.Created))
		}
		if age := time.Since(s.Created); age < idle*3/2 {
			return fmt.Errorf("it is %v old", age)
		}
		return nil
	})
	b.await(t, `fetch("v1/sessions").then(r => r.status)`, "401")
}
