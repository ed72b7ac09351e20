// SPDX-License-Identifier: Apache-2.0

//go:build linux

package web

import (
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// Users reach only the full node, as they may behind a balancer.
func TestSignInsAtANodeWithAFullDisk(t *testing.T) {
	t.Parallel()
	kit.Need(t, kit.Mounts)
	hosts := harness.NewNetwork(t, 2)
	gateway := fmt.Sprintf("%s:%d", hosts.Addr(1), harness.GatewayPort)
	upstream := hosts.Addr(1) + ":9100"
	options := sso.ProviderOptions(gateway)
	options.On = hosts.Hosts[0].Do
	c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Net: hosts, URL: "https://" + gateway,
		Extra: sso.ProviderYAML(t, oidc.Start(t, options).Issuer, "", ""), Services: sso.WebService("wiki", upstream, "")})
	good := c.Nodes[0]
	full := c.Nodes[1]
	serveSessionID(t, full, upstream)

	fill := full.UseSmallDisk(t)
	c.WaitJoined(t, c.Nodes...)
	fill()

	alice := sso.NewUser(t, full.Agent, "alice")
	alice.Host = good.Host
	alice.MustLogin(t)
	if r := alice.SignIn(t, "extend", "--no-browser"); r.Code != 0 || !strings.Contains(r.Stderr, "--device") {
		t.Errorf("an extension on a remote shell: %+v", r)
	}
	if _, err := full.TryEcho(t, alice.Credentials(t)); err != nil {
		t.Errorf("the full node refuses the new session: %v", err)
	}

	roots := x509.NewCertPool()
	if ca, err := os.ReadFile(alice.Credentials(t).CA); err != nil || !roots.AppendCertsFromPEM(ca) {
		t.Fatalf("no root certificate: %v", err)
	}
	bob := oidc.NewBrowser("bob", roots)
	bob.On(func(addr string) (net.Conn, error) {
		if strings.HasPrefix(addr, "wiki.") {
			addr = gateway
		}
		return good.Host.Dial("", addr, harness.Timeout)
	})
	page, err := bob.Walk(t.Context(), "https://wiki.curfew.test:8443/.curfew/sign-in", nil)
	if err != nil || page.Status != http.StatusOK {
		t.Errorf("a browser: %+v, %v", page, err)
	}
}
