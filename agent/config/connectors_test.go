// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const inCluster = "cluster: {listen: '127.0.0.1:7946'}\n"

func TestServicesWithConnectors(t *testing.T) {
	const tcp, web = "connectors: {}, upstream: 'a:1', ", "connectors: {}, upstream: 'a:1', protocol: http, host: "
	for services, want := range map[string]string{
		"connectors: {tier: 1}, upstream: /run/a.sock":               "",
		web + "'a-{connector}.test';" + web + "'b-{connector}.test'": "",
		web + "'{connector}.a.test';" + web + "'{connector}.test'":   "",
		web + "'a-{connector}.test';" + web + "'{connector}-b.test'": "the same host name",
		web + "a.test":                                              "its own host name",
		web + "'a.{connector}.test'":                                "its own host name",
		tcp + "listen: [':1']":                                      "one port",
		tcp + "local: true":                                         "belongs to each connector",
		tcp + "local: true, replica_group: main":                    "can't have replicas",
		tcp + "replica_group: Main_1":                               "is not a valid group name",
		"upstream: /run/a.sock":                                     "expected host:port",
		"connectors: ~, upstream: 'a:1'":                            "all connectors or none",
		"connectors: {env: ''}, upstream: 'a:1'":                    "is not a valid label",
		"connectors: {}, upstream: 'unix:/a.sock'":                  "nor an absolute path",
		"connectors: {}, upstream: /a.sock, upstream_tls: {}":       "server_name",
		"upstream: 'a:1', protocol: http, host: '{connector}.test'": "only for services with connectors",
	} {
		text := inCluster + "services:\n"
		for i, keys := range strings.Split(services, ";") {
			text += fmt.Sprintf("  - {name: s%d, allow: true, %s}\n", i, keys)
		}
		if _, err := parseText(text); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", services, err, want)
		}
	}
}

func TestConnectorExamplesLoad(t *testing.T) {
	examples := blocks(t, "guides/connectors.md")
	if _, err := parseText(inCluster + examples[0]); err != nil {
		t.Error(err)
	}
	if _, err := parseText(examples[0]); !strings.Contains(fmt.Sprint(err), "connectors require a cluster") {
		t.Errorf("without a cluster: %v", err)
	}
	c, err := LoadConnector(write(t, "connector.yaml", "\ufeff"+crlf(examples[1]), 0o600))
	if err != nil || c.Name != "web17" || !slices.Equal(c.Allow, []string{"127.0.0.1:22", "/run/postgresql/.s.PGSQL.5432"}) {
		t.Errorf("%+v, %v", c, err)
	}
	_, err = LoadConnector(write(t, "connector.yaml", "join: s3cret", 0o644))
	if text := fmt.Sprint(err); !strings.Contains(text, "chmod 0600") || strings.Contains(text, "s3cret") {
		t.Errorf("a token that all can read: %s", text)
	}
	for text, want := range map[string]string{"alow: []": "allow", "allow: [db]": "port is missing", "name: A_": "lowercase"} {
		if _, err := LoadConnector(write(t, "connector.yaml", text, 0o600)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestOnlyAServiceWithConnectorsAndOneWithoutShareAName(t *testing.T) {
	const (
		own = "  - {name: ssh, upstream: 'a:1', allow: true}\n"
		far = "  - {name: ssh, upstream: 'a:1', allow: true, connectors: {}}\n"
	)
	for _, services := range []string{own + own, far + far, own + far + own} {
		_, err := parseText(inCluster + "services:\n" + services)
		if !strings.Contains(fmt.Sprint(err), "can only share a name if exactly one of them has connectors") {
			t.Errorf("%s: %v", services, err)
		}
	}

	c, err := parseText("name: GW.example.com\n" + inCluster + "services:\n" + far + own)
	if err != nil {
		t.Fatal(err)
	}
	for requested, want := range map[string]string{"ssh": "ssh", "ssh.gw.Example.com": "ssh", "ssh.Web1": "ssh.web1"} {
		s, name := c.FindService(requested)
		if name != want || s != c.ServiceOf(name) || (s.Connectors == nil) != (name == "ssh") {
			t.Errorf("%s is %s: %+v", requested, name, s)
		}
	}
}

func TestHostNamesHaveNoCase(t *testing.T) {
	c, err := parseText(`
name: GW.Example.com
url: https://Gateway.Example.COM:8443
cluster: {listen: '0.0.0.0:7946', advertise: 'GW.Example.com:7946', seeds: ['DB1.Example.com:7946']}
providers: [{name: corp, issuer: 'http://LocalHost:1/Realm', client_id: curfew}]
services:
  - {name: a, protocol: http, upstream: 'Wiki.Internal:80', allow: true, host: Wiki.Example.com,
     trusted_origins: ['https://Portal.Example.com'], upstream_tls: {server_name: Wiki.Internal}}
  - {name: b, protocol: http, upstream: 'a:1', allow: true, host: 'B-{connector}.Example.com', connectors: {}}
`)
	if err != nil {
		t.Fatal(err)
	}

	got := []string{c.Services[0].Host, c.Services[0].TrustedOrigins[0], c.Services[1].At("web1").Host,
		c.Name, c.URL, c.Providers[0].Issuer}
	want := []string{"wiki.example.com", "https://portal.example.com", "b-web1.example.com",
		"GW.Example.com", "https://Gateway.Example.COM:8443", "http://LocalHost:1/Realm"} // others compare these exactly
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
