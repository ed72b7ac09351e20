// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"testing"

	"github.com/curfew-proxy/curfew/proxy/web"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// The API accepts TLS 1.2 on the shared port. Services there, and on their own ports, do so only if they say so.
func TestServicesKeepTheirMinimumTLS(t *testing.T) {
	up := Upstream{Address: upstream(t, echo)}
	r := newRig(t, func(r *rig, c *Config) {
		c.Gateway, c.Pages = []string{r.addr("shared")}, fakePages{}
		c.Services = []Service{
			{Name: "db", Upstream: up, Listen: []string{r.addr("db")}},
			{Name: "olddb", Upstream: up, TLS12: true},
			{Name: "app", Upstream: up, Protocol: ProtocolHTTP, Application: web.Application{Agent: fakeApp{}, Host: "app.test"},
				Listen: []string{r.addr("app")}},
			{Name: "oldapp", Upstream: up, Protocol: ProtocolHTTP, Application: web.Application{Agent: fakeApp{}, Host: "old.test"},
				TLS12: true},
		}
	})
	for _, tc := range []struct {
		port, name string
		ok         bool
	}{
		{"shared", "", true}, {"shared", "db", false}, {"shared", "olddb", true}, {"shared", "app.test", false},
		{"shared", "old.test", true}, {"db", "", false}, {"app", "app.test", false},
	} {
		config := r.tlsConfig(r.client)
		config.ServerName, config.MaxVersion = tc.name, tls.VersionTLS12
		c, err := tls.Dial("tcp", r.addrs[tc.port], config)
		if err == nil {
			c.Close()
		}
		if probe.IsEnd(t, err) == tc.ok {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}
