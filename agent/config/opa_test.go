// SPDX-License-Identifier: Apache-2.0

package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// withEngine returns a configuration whose service has an engine, in line 6.
func withEngine(opa string) string { return minimal + "    opa: " + opa + "\n" }

func TestOPA(t *testing.T) {
	c, err := loadText(withEngine("{url: https://opa.example/v1/data/curfew/allow, token_file: opa.token, ca_file: /ca.pem}"))
	if err != nil {
		t.Fatal(err)
	}
	want := OPA{URL: "https://opa.example/v1/data/curfew/allow", Timeout: 500 * time.Millisecond, Cache: 30 * time.Second, TokenFile: "/etc/curfew/opa.token", CAFile: "/ca.pem"}
	want.Revalidate = Revalidate{Every: 30 * time.Second, Grace: time.Hour}
	if o := c.Services[0].OPA; o == nil || *o != want {
		t.Errorf("%+v, want %+v", o, want)
	}
	if c, err = loadText(minimal); err != nil || c.Services[0].OPA != nil {
		t.Errorf("without: %+v, %v", c, err)
	}
}

func TestOPAProblems(t *testing.T) {
	for name, tc := range map[string]struct{ opa, want string }{
		"here":        {"{url: 'http://127.0.0.1:8181/v1/data/allow', cache: 0s}", ""},
		"here, by v6": {"{url: 'http://[::1]:8181/v1/data/allow'}", ""},
		"by name":     {"{url: 'http://localhost:8181/v1/data/allow'}", ""},
		"with prefix": {"{url: 'https://x.example/opa/v1/data/allow'}", ""},
		"nowhere":     {"{}", ":6:5: services[0].opa.url: is missing"},
		"plain text":  {"{url: 'http://opa.example/v1/data/allow'}", `services[0].opa.url: "http://opa.example/v1/data/allow" is not encrypted`},
		"socket":      {"{url: 'unix:///run/opa.sock'}", "is not a valid decision URL"},
		"password":    {"{url: 'https://me:secret@opa.example/v1/data/allow'}", "is not a valid decision URL"},
		"other API":   {"{url: 'https://opa.example/v0/data/allow'}", "is not a document in OPA's data API"},
		"all of it":   {"{url: 'https://opa.example/v1/data'}", "is not a document in OPA's data API"},
		"no time": {"{url: 'https://opa.example/v1/data/allow', timeout: 0s}",
			"services[0].opa.timeout: 0s is too short; the minimum is 10ms"},
		"long":        {"{url: 'https://opa.example/v1/data/allow', timeout: 11s}", "services[0].opa.timeout: 11s is too long"},
		"for ever":    {"{url: 'https://opa.example/v1/data/allow', cache: 61m}", "services[0].opa.cache: 1h1m0s is too long"},
		"never again": {"{url: 'https://opa.example/v1/data/allow', revalidate: {every: 0s}}", ""},
		"too often":   {"{url: 'https://opa.example/v1/data/a', revalidate: {every: 10ms}}", "every: 10ms is too short"},
		"no grace":    {"{url: 'https://opa.example/v1/data/a', revalidate: {grace: 1s}}", "grace: 1s is too short"},
		"unknown":     {"{url: 'https://opa.example/v1/data/allow', fail_open: true}", "services[0].opa.fail_open: unknown key"},
	} {
		_, err := loadText(withEngine(tc.opa))
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v\nwant %s", name, err, tc.want)
		}
	}
}

func TestGraceWithoutAPeriodGetsAWarning(t *testing.T) {
	for revalidate, want := range map[string]bool{
		"{every: 0s, grace: 5m}": true,
		"{every: 0s, grace: 0s}": false,
		"{every: 0s}":            false,
		"{grace: 5m}":            false,
	} {
		warnings := ""
		hooks := noFiles
		hooks.Warn = func(p *Problem) { warnings += p.Error() }

		text := withEngine("{url: 'https://opa.example/v1/data/a', revalidate: " + revalidate + "}")
		_, err := parse("f.yaml", "/etc/curfew", []byte(text), hooks)
		if err != nil || strings.Contains(warnings, "grace: has no effect") != want {
			t.Errorf("%s: %v, warnings %q", revalidate, err, warnings)
		}
	}
}

func TestOPAFiles(t *testing.T) {
	for _, tc := range []struct {
		token string
		mode  os.FileMode
		ca    string
		want  string
	}{
		{"s3cret\n", 0o600, "", ""},
		{"", 0o600, "", "opa.token is empty"},
		{"s3cret\ns3cret2\n", 0o600, "", "contains more than one token"},
		{"s3cret", 0o644, "", "contains a secret, but its mode is 0644"},
		{"s3cret", 0o600, "none", "services[0].opa.ca_file: "},
	} {
		dir := t.TempDir()
		opa := "{url: 'https://opa.example/v1/data/allow', token_file: opa.token"
		if tc.ca != "" {
			put(t, dir, "ca.pem", []byte(tc.ca))
			opa += ", ca_file: ca.pem"
		}
		put(t, dir, "curfew.yaml", []byte(withEngine(opa+"}")))
		put(t, dir, "opa.token", []byte(tc.token))
		chmod(t, dir, "opa.token", tc.mode)
		_, err := Load(filepath.Join(dir, "curfew.yaml"), hooks)
		if (err == nil) != (tc.want == "") || err != nil && (!strings.Contains(err.Error(), tc.want) || strings.Contains(err.Error(), "s3cret")) {
			t.Errorf("%q: %v\nwant %s", tc.token, err, tc.want)
		}
	}
}
