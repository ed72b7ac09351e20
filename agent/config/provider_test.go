// SPDX-License-Identifier: Apache-2.0

package config

import (
	"strings"
	"testing"
)

func parseProvider(t *testing.T, more string) (*Config, error) {
	t.Helper()
	yaml := "name: a\nservices: [{name: db, upstream: 'a:1', allow: 'true'}]\n" +
		"providers: [{name: corp, issuer: 'https://idp.example', client_id: c" + more + "}]\n"
	return parseText(yaml)
}

func TestProviderSettings(t *testing.T) {
	c, err := parseProvider(t, ", parameters: {max_age: 600, prompt: '', claims: '{\"a\": 1}'}")
	if err != nil {
		t.Fatal(err)
	}
	if p := c.Providers[0]; !p.DefaultScopes || len(p.Parameters) != 3 || p.Parameters["max_age"] != "600" {
		t.Errorf("%+v", p)
	}
	if c, err := parseProvider(t, ", scopes: [profile, email]"); err != nil || c.Providers[0].DefaultScopes {
		t.Errorf("with scopes: %+v, %v", c, err)
	}
	for more, want := range map[string]string{
		"profile: entraa":                           `did you mean "entra"`,
		"profile: azure":                            "use one of standard, entra",
		"discovery_url: 'http://idp.example/d'":     "https",
		"parameters: {state: x}":                    "the agent sets",
		"parameters: {prompt: none}":                "from prompting for a password",
		"parameters: [a]":                           "expected keys and values",
		"parameters: {a: [b]}":                      "parameters.a",
		"parameters: {a: b, a: c}":                  "twice",
		"client_auth: private_key_jwt":              "requires client_key_file",
		"client_auth: client_secret_post":           "requires client_secret_file",
		"client_auth: basic":                        "one of client_secret_basic",
		"client_key_file: k, client_secret_file: s": "but not both",
		"client_key_id: k":                          "client_key_file is not set",
		"'': true":                                  "unknown key",
		"type: saml, require_refresh_token: true":   "this key doesn't apply to providers of type",
	} {
		if _, err := parseProvider(t, ", "+more); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", more, err, want)
		}
	}
}
