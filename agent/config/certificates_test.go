// SPDX-License-Identifier: Apache-2.0

package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func TestCertificatesAreChecked(t *testing.T) {
	dir, ca := t.TempDir(), selfsigned.NewIssuer(t)
	gateway := []string{"gw.test"}
	for name, made := range map[string]selfsigned.Issued{
		"gw": ca.For(t, "gw.test"), "apps": ca.For(t, "*.apps.test"), "both": ca.For(t, "gw.test", "wiki.apps.test"),
		"old":   ca.Issue(t, selfsigned.Order{Hosts: gateway, NotAfter: time.Now().Add(-time.Minute)}),
		"early": ca.Issue(t, selfsigned.Order{Hosts: gateway, NotBefore: time.Now().Add(time.Minute)}),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), append(made.Full(), made.Key...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const rest = "\nurl: https://gw.test\nservices: [{name: wiki, protocol: http, host: wiki.apps.test, upstream: 'a:1', allow: 'true'}]"
	pair := func(name string) string { return "{certificate: " + name + ", key: " + name + "}" }
	two := func(first, second string) string { return "tls: " + pair(first) + "\ncertificates: [" + second + "]" }
	for _, tc := range []struct{ text, warning, mistake string }{
		{text: ""},
		{text: "tls: " + pair("both")},
		{text: two("gw", pair("apps"))},
		{text: two("apps", pair("gw"))},
		{text: "tls: " + pair("gw"),
			warning: "services[0].host: the certificate that clients receive doesn't cover wiki.apps.test"},
		{text: "tls: " + pair("apps"), warning: "url: the certificate that clients receive doesn't cover gw.test"},
		{text: two("old", pair("apps")), warning: "the certificate expired on"},
		{text: two("apps", pair("early")), warning: "certificates[0].certificate: " + filepath.Join(dir, "early")},
		{text: "certificates: [" + pair("gw") + "]", mistake: "move the main port's certificate to tls"},
		{text: two("both", "{certificate: gw}"), mistake: "certificates[0]: a certificate and its key"},
		{text: two("both", "{certificate: gw, key: apps}"), mistake: "don't form a valid pair"},
	} {
		var warnings []string
		_, err := parse("c.yaml", dir, []byte(tc.text+rest), Hooks{Rules: fakeRules{},
			Warn: func(p *Problem) { warnings = append(warnings, p.Error()) }})
		if (err != nil) != (tc.mistake != "") || err != nil && !strings.Contains(err.Error(), tc.mistake) {
			t.Errorf("%s: %v", tc.text, err)
		}
		if len(warnings) != min(len(tc.warning), 1) || !strings.Contains(strings.Join(warnings, ""), tc.warning) {
			t.Errorf("%s: warnings: %q", tc.text, warnings)
		}
	}
}
