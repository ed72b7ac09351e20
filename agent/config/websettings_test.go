// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestWebSettings(t *testing.T) {
	const app = "services:\n  - {name: app, protocol: http, host: app.test, upstream: 'a:1', allow: 'true', %s}\n"
	for setting, want := range map[string]string{
		"public_port: 443, warning_bar: true, idle_ignore: [/api/status, /poll/]":         "",
		"upstream_host: 'localhost:3000', pass_groups: [staff, 'wiki-*']":                 "",
		"upstream_host: wiki.internal, pass_groups: [], header_encoding: percent":         "",
		"headers: {Remote-User: email, X_Role: remove, X-User: keep}, max_header_size: 0": "",

		"public_port: 70000":               "public_port: 70000 is not a valid port",
		"public_port: -1":                  "public_port: -1 is too small",
		"idle_ignore: [api]":               `idle_ignore[0]: "api" is not a valid path`,
		"idle_ignore: ['/api/*']":          "ends in / matches everything below",
		"upstream_host: 'http://wiki'":     "is not a valid host",
		"upstream_host: 'wiki:0'":          "is not a valid port",
		"pass_groups: ['*-admins']":        "is not a valid group",
		"pass_groups: null":                "could mean none or the default",
		"header_encoding: latin-1":         "is not a valid value",
		"max_header_size: 8":               "use 2048 to",
		"headers: {'A B': name}":           "is not a valid header name",
		"headers: {Host: name}":            "to set Host, use upstream_host",
		"headers: {X_Curfew_User: keep}":   "this header is reserved",
		"headers: {A-B: name, a_b: email}": "applications treat this as the same header as A-B",
		"headers: {A: mail}":               `did you mean "email"`,
		"headers: {A: token}":              "set identity_token: true",
	} {
		_, err := parseText(fmt.Sprintf(app, setting))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", setting, err, want)
		}
	}
}

func TestOtherServicesHaveNoWebSettings(t *testing.T) {
	for _, setting := range []string{"public_port: 1", "idle_ignore: [/]", "warning_bar: true", "upstream_host: a",
		"headers: {A: name}", "pass_groups: []", "header_encoding: percent", "max_header_size: 9000",
		"opa: {url: 'https://a.test/v1/data/a', per_request: true}"} {
		_, err := parseText(minimal + "    " + setting + "\n")
		if err == nil || !strings.Contains(err.Error(), "this key only applies to web applications") {
			t.Errorf("%s: %v", setting, err)
		}
	}
}

func TestOnlyWebApplicationsSeeRequests(t *testing.T) {
	hooks := Hooks{SkipFiles: true, Rules: fakeRules{"undeclared reference to 'request'"}}
	const service = "services: [{name: a, upstream: 'a:1', allow: request.path == x%s}]"
	text := fmt.Appendf(nil, service, ", protocol: http, host: a.test")
	if _, err := parse("c.yaml", "/", text, hooks); err != nil {
		t.Error(err)
	}
	_, err := parse("c.yaml", "/", fmt.Appendf(nil, service, ""), hooks)
	if err == nil || !strings.Contains(err.Error(), "only services with protocol: http") {
		t.Errorf("another protocol: %v", err)
	}
}

func TestWarningBarIsOnForApplicationsWithPages(t *testing.T) {
	const web = "protocol: http, host: app.test"
	for service, want := range map[string]bool{
		web:                                  true,
		web + ", idle_counts: client":        true,
		web + ", <<: {identity_token: true}": true,

		web + ", warning_bar: false":            false,
		web + ", <<: *plain":                    false,
		web + ", <<: *plain, warning_bar: true": true,

		"protocol: tcp":      false,
		"protocol: postgres": false,
		"protocol: http, upstream_tls: {}, kubernetes: {token_file: token}": false,
	} {
		c, err := parseText("x-plain: &plain {warning_bar: false}\n" +
			"services: [{name: app, upstream: 'a:1', allow: 'true', " + service + "}]\n")
		if err != nil {
			t.Errorf("%s: %v", service, err)
		} else if c.Services[0].WarningBar != want {
			t.Errorf("%s: the bar is on: %t", service, !want)
		}
	}
}

func TestIdleCountsDefaultsToPerson(t *testing.T) {
	for _, tc := range []struct {
		sessions, service string
		want              string
	}{
		{"", "", IdleCountsPerson},
		{"idle_timeout: 5m", "", IdleCountsPerson},
		{"idle_counts: person", "", IdleCountsPerson},
		{"", ", idle_counts: person", IdleCountsPerson},
		{"idle_counts: client", "", IdleCountsClient},
		{"<<: *traffic", "", IdleCountsClient},
		{"", ", <<: *traffic", IdleCountsClient},
		{"<<: *traffic", ", idle_counts: both", IdleCountsBoth},
	} {
		c, err := parseText(fmt.Sprintf("x-traffic: &traffic {idle_counts: client}\nsessions: {%s}\n"+
			"services: [{name: app, upstream: 'a:1', allow: 'true'%s}]\n", tc.sessions, tc.service))
		if err != nil {
			t.Errorf("%+v: %v", tc, err)
		} else if s := c.Services[0]; s.IdleCounts != tc.want {
			t.Errorf("%+v: got %s", tc, s.IdleCounts)
		}
	}
}
