// SPDX-License-Identifier: Apache-2.0

package config

import (
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// blocks returns the YAML blocks of a document.
func blocks(t *testing.T, doc string) []string {
	t.Helper()
	text, err := os.ReadFile("../../docs/" + doc)
	if err != nil {
		t.Fatal(err)
	}
	var blocks []string
	for i, part := range strings.Split(string(text), "```") {
		info, code, _ := strings.Cut(part, "\n")
		if language, _, _ := strings.Cut(info, " "); (language == "yaml" || language == "yml") && i%2 == 1 {
			indent := code[strings.LastIndex(code, "\n"):] // of a block in a list
			blocks = append(blocks, strings.ReplaceAll("\n"+code, indent, "\n")[1:])
		}
	}
	return blocks
}

// examples returns the YAML blocks of docs/reference/configuration.md, the reference last.
func examples(t *testing.T) []string {
	t.Helper()
	blocks := blocks(t, "reference/configuration.md")
	if len(blocks) != 2 {
		t.Fatalf("%d YAML blocks, want the smallest and the reference", len(blocks))
	}
	return blocks
}

func TestExamplesLoad(t *testing.T) {
	for _, text := range examples(t) {
		if _, err := parse("docs/reference/configuration.md", "/", []byte(text), noFiles); err != nil {
			t.Error(err)
		}
	}
}

// Browsers do not trust the certificate that an agent makes itself, so the README's web application needs tls.
func TestREADMEExampleLoads(t *testing.T) {
	c, err := parseText(strings.Join(blocks(t, "../README.md"), ""))
	if err != nil {
		t.Fatal(err)
	}
	if c.TLS.Certificate == "" {
		t.Error("the example has no certificate")
	}
	if c.Sessions.IdleCounts != IdleCountsPerson || !c.Services[1].WarningBar {
		t.Error("the example opts out of idle_counts: person, or of the warning bar")
	}
}

// The examples in docs/guides/machines.md load. The test skips those for Kubernetes and CI systems.
func TestMachineExamplesLoad(t *testing.T) {
	n := 0
	for _, text := range blocks(t, "guides/machines.md") {
		if !strings.HasPrefix(text, "machines:") {
			continue
		}
		n++
		if _, err := parse("docs/guides/machines.md", "/", []byte(text+minimal), noFiles); err != nil {
			t.Error(err)
		}
	}
	if n < 3 {
		t.Errorf("%d examples found", n)
	}
}

// The examples in docs/guides/providers.md load.
func TestIdentityExamplesLoad(t *testing.T) {
	list := blocks(t, "guides/providers.md")
	if len(list) < 2 {
		t.Errorf("%d examples found", len(list))
	}
	for _, text := range list {
		if !strings.HasPrefix(text, "services:") {
			text += minimal
		}
		if _, err := parse("docs/guides/providers.md", "/", []byte(text), noFiles); err != nil {
			t.Error(err)
		}
	}
}

func TestDatabaseExamplesLoad(t *testing.T) {
	list := append(blocks(t, "guides/databases.md"), blocks(t, "guides/accounts.md")...)
	if len(list) != 7 {
		t.Errorf("%d examples found", len(list))
	}
	hooks := Hooks{Rules: fakeRules{}, SkipFiles: true}
	for _, text := range list {
		if _, err := parse("docs/guides/databases.md", "/", []byte(text), hooks); err != nil {
			t.Error(err)
		}
	}
}

// The examples in docs/guides/signals.md load.
func TestSignalExamplesLoad(t *testing.T) {
	const provider = "providers: [{name: corp, issuer: 'https://idp.example.com', client_id: curfew}]"
	texts := blocks(t, "guides/signals.md")
	if len(texts) != 4 {
		t.Errorf("%d examples found", len(texts))
	}
	for _, text := range texts {
		if _, err := parse("docs/guides/signals.md", "/", []byte(text+provider+minimal), noFiles); err != nil {
			t.Error(err)
		}
	}
}

// The example of a policy engine in docs/reference/policy.md loads.
func TestPolicyEngineExampleLoads(t *testing.T) {
	n := 0
	for _, text := range blocks(t, "reference/policy.md") {
		if !strings.HasPrefix(text, "opa:") {
			continue
		}
		n++
		text = "    " + strings.ReplaceAll(strings.TrimSuffix(text, "\n"), "\n", "\n    ") + "\n" // a part of a service
		if _, err := parse("docs/reference/policy.md", "/", []byte(minimal+text), noFiles); err != nil {
			t.Error(err)
		}
	}
	if n != 1 {
		t.Errorf("%d examples found", n)
	}
}

// The reference has every key, and shows the default of each that has one.
func TestReferenceIsComplete(t *testing.T) {
	d := newDocument("docs/reference/configuration.md", examples(t)[1])
	shown := Default()
	d.decode("", d.parse(), reflect.ValueOf(shown).Elem())
	if err := d.problems.sorted(); err != nil {
		t.Fatal(err)
	}
	defaults := Default()
	defaults.Audit.Dir = "/var/lib/curfew/audit"        // from state
	defaults.ControlSocket = "/run/curfew/control.sock" // from run
	defaults.Services = make([]Service, 1)
	defaults.Services[0].setDefaults()
	defaults.Services[0].IdleCounts = defaults.Sessions.IdleCounts
	defaults.Providers = make([]Provider, 1)
	defaults.Providers[0].setDefaults()
	defaults.Machines = make([]Machine, 1)
	defaults.Machines[0].setDefaults()
	defaults.Signals = make([]Signal, 1)
	defaults.Signals[0].setDefaults()
	defaults.SCIM = make([]SCIM, 1)
	defaults.SCIM[0].setDefaults()
	defaults.Webhooks = make([]Webhook, 1)
	defaults.Certificates = make([]TLS, 1)
	defaults.Admins = make([]Admin, 1)
	defaults.Grants = make([]Grant, 1)
	compareShown(t, d, "", reflect.ValueOf(*shown), reflect.ValueOf(*defaults))
	if !shown.Services[1].WarningBar {
		t.Error("docs/reference/configuration.md doesn't show the default of warning_bar")
	}
}

func compareShown(t *testing.T, d *document, key string, shown, def reflect.Value) {
	t.Helper()
	for i := range shown.NumField() {
		name := shown.Type().Field(i).Tag.Get("yaml")
		child, s, v := join(key, name), shown.Field(i), def.Field(i)
		if child == "providers[0].metadata_file" || child == "machines[0].jwks_file" || child == "signals[0].access_token_file" { // exclude others; they are in the comments there
			continue
		}
		if strings.HasPrefix(child, "providers[0].client_key_") || name == "" { // likewise, or no key
			continue
		}
		if child == "machines[0].token_file" { // it excludes the other keys
			child = "machines[1].token_file"
		}
		if child == "services[0].cancel_as" { // only the service with MySQL can have it
			child, s = "services[2].cancel_as", reflect.ValueOf(&CancelAs{})
		}
		if child == "services[0].kubernetes" { // likewise
			child = "services[5].kubernetes"
			s = reflect.ValueOf(&Kubernetes{})
		}
		if (name == "processes" || name == "spare_shared") && d.keys["services[4]."+name] != nil { // only for SSH on this host
			continue
		}
		if slices.Contains([]string{"accounts", "authority_file", "gateway_addresses", "connectors"}, name) { // likewise for SSH
			if child = "services[3]." + name; d.keys[child] != nil {
				continue
			}
		}
		if d.keys[child] == nil && d.keys[strings.Replace(child, "[0]", "[1]", 1)] == nil { // some services have other keys
			t.Errorf("docs/reference/configuration.md does not have %s", child)
			continue
		}
		switch {
		case s.Kind() == reflect.Pointer && s.Type().Elem().Kind() == reflect.Struct:
			part := reflect.New(s.Type().Elem())
			if def, ok := part.Interface().(defaulter); ok {
				def.setDefaults()
			}
			compareShown(t, d, child, s.Elem(), part.Elem())
		case s.Kind() == reflect.Slice && s.Type().Elem().Kind() == reflect.Struct && s.Type().Elem().PkgPath() == shown.Type().PkgPath():
			compareShown(t, d, child+"[0]", s.Index(0), v.Index(0))
		case s.Kind() == reflect.Struct && s.Type().PkgPath() == shown.Type().PkgPath():
			compareShown(t, d, child, s, v)
		case !v.IsZero() && !reflect.DeepEqual(s.Interface(), v.Interface()):
			t.Errorf("docs/reference/configuration.md shows %v for %s, the default is %v", s, child, v)
		}
	}
}
