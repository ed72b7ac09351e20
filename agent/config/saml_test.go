// SPDX-License-Identifier: Apache-2.0

package config

import (
	"strings"
	"testing"
)

// A SAML provider has other keys than an OpenID provider. Each mistake is reported.
func TestSAMLProvider(t *testing.T) {
	const good = "{name: staff, type: saml, issuer: 'http://www.okta.com/exk1', metadata: 'https://idp.example/m', certificate: a.crt, key: a.key}"
	for name, tc := range map[string]struct{ old, new, want string }{
		"nothing": {"", "", ""},
		"an OpenID key": {"key: a.key", "key: a.key, client_id: curfew",
			"this key doesn't apply to providers of type saml"},
		"a SAML key":         {good, "{name: corp, issuer: 'https://idp.example', client_id: c, signed_assertions: true}", "this key doesn't apply to providers of type openid"},
		"no client ID":       {good, "{name: corp, issuer: 'https://idp.example'}", "client_id: is missing"},
		"no metadata":        {"metadata: 'https://idp.example/m', ", "", "requires either metadata or metadata_file"},
		"two metadata":       {"key: a.key", "key: a.key, metadata_file: m.xml", "requires either metadata or metadata_file"},
		"metadata over http": {"https://idp", "http://idp", "is not encrypted"},
		"no certificate":     {"certificate: a.crt, ", "", "certificate: is missing"},
		"no key":             {", key: a.key", "", "key: is missing"},
		"unknown type":       {"type: saml", "type: ldap", `"ldap" is not a valid value`},
	} {
		text := minimal + "providers: [" + strings.Replace(good, tc.old, tc.new, 1) + "]\n"
		c, err := parse("curfew.yaml", "/", []byte(text), noFiles)
		switch {
		case tc.want == "" && (err != nil || c.Providers[0].Revalidate != Revalidate{}):
			t.Errorf("%s: %v, %+v", name, err, c)
		case tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want)):
			t.Errorf("%s: %v; want %q", name, err, tc.want)
		}
	}
}
