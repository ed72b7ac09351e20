// SPDX-License-Identifier: Apache-2.0

package configaudit

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
)

func example() *config.Config {
	return &config.Config{
		Enforcement: "kernel",
		Sessions:    config.Sessions{IdleTimeout: time.Hour},
		Admins:      []config.Admin{{Allow: "a", Roles: []string{"view"}}},
		Services:    []config.Service{{Name: "db", Allow: "b", Accounts: []config.Account{{Name: "owner", Allow: "c"}}}},
	}
}

// start returns the records of an agent that starts with a state directory.
func start(t *testing.T, state string, c *config.Config) (records []api.AuditRecord) {
	t.Helper()
	h := Open(state, func(list []api.AuditRecord) error {
		records = list
		return nil
	})

	if err := h.Record(c, Start); err != nil {
		t.Fatal(err)
	}
	return records
}

func messages(records []api.AuditRecord) (text string) {
	for _, r := range records {
		text += r.Service + " " + r.Message + "\n"
	}
	return strings.TrimSpace(text)
}

func TestOnlyChangesAreRecorded(t *testing.T) {
	for want, change := range map[string]func(*config.Config){
		"":                   func(*config.Config) {},
		"db allow: b → true": func(c *config.Config) { c.Services[0].Allow = "true" },

		"enforcement: kernel → userspace":           func(c *config.Config) { c.Enforcement = "userspace" },
		"sessions.idle_timeout: 1h0m0s → (none)":    func(c *config.Config) { c.Sessions.IdleTimeout = 0 },
		"sessions.reauthenticate: (none) → (empty)": func(c *config.Config) { c.Sessions.Reauthenticate = &[]string{} },
		`admins[0]: view for a → kill for a`:        func(c *config.Config) { c.Admins[0].Roles[0] = "kill" },

		"db accounts[owner].allow: c → (none); accounts[owner].name: owner → (none)": func(c *config.Config) {
			c.Services[0].Accounts = nil
		},
		"db services[db.*].connectors[env]: (none) → prod; services[db.*].name: (none) → db": func(c *config.Config) {
			namesake := config.Service{Name: "db", Connectors: map[string]string{"env": "prod"}}
			c.Services = slices.Insert(c.Services, 0, namesake)
		},
	} {
		state := t.TempDir()
		c := example()
		start(t, state, c)

		change(c)
		if got := messages(start(t, state, c)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestDamagedHistoryRecordsAllSettings(t *testing.T) {
	state := t.TempDir()
	first := messages(start(t, state, example()))
	if err := os.WriteFile(filepath.Join(state, fileName), []byte(`{"enforcement": 1}`), 0o600); err != nil {
		t.Fatal(err)
	}

	if got := messages(start(t, state, example())); got != first || !strings.Contains(got, "db earlier settings unknown") {
		t.Errorf("got %q; the first start has %q", got, first)
	}
}

func TestRefusedRecordsAreWrittenLater(t *testing.T) {
	state := t.TempDir()
	c := example()
	start(t, state, c)

	c.Services[0].Allow = "true"
	err := Open(state, func([]api.AuditRecord) error { return errors.New("full") }).Record(c, Reload)
	if got := messages(start(t, state, c)); err == nil || got != "db allow: b → true" {
		t.Errorf("after %v: %q", err, got)
	}
}

func TestChangedSecretIsRecordedWithoutItsValue(t *testing.T) {
	with := func(secret string) *config.Config {
		c := example()
		c.Audit.Webhook.URL = "https://siem.example/hooks/" + secret
		c.Services[0].OPA = &config.OPA{URL: "https://me:p@" + secret + "@opa.example/v1/data/allow?token=" + secret}
		c.Providers = []config.Provider{{Name: "corp", Parameters: map[string]string{"key": secret}}}
		c.Signals = []config.Signal{{Name: "corp", Issuers: []string{"https://idp.example#" + secret}}}
		return c
	}
	state := t.TempDir()
	start(t, state, with("s3cret1"))

	got, _ := json.Marshal(start(t, state, with("s3cret2")))
	for _, want := range []string{"https://siem.example/(hidden)", "parameters[key]", "signals[corp].issuers",
		"https://(hidden)@opa.example/v1/data/allow?(hidden)"} {
		if !strings.Contains(string(got), want) || strings.Contains(string(got), "s3cret") {
			t.Errorf("want %s and no secret in %s", want, got)
		}
	}
}

func TestLongRulesOfManyServices(t *testing.T) {
	c := &config.Config{}
	rule := strings.Repeat(`"é" in identity.groups && `, 300) + "false"
	for i := range 500 {
		c.Services = append(c.Services, config.Service{Name: fmt.Sprint("db", i), Allow: rule})
	}

	state := t.TempDir()
	named := map[string]bool{}
	total := 0
	for _, r := range start(t, state, c) {
		encoded, _ := json.Marshal(r)
		if len(encoded) > 7500 {
			t.Fatalf("a record of %d bytes", len(encoded))
		}
		named[r.Service] = true
		total += len(encoded)
	}
	if len(named) != len(c.Services) || total > 5<<20 {
		t.Errorf("%d services in %d bytes", len(named), total)
	}

	c.Services[7].Allow += " || true"
	if got := start(t, state, c); len(got) != 1 || !strings.HasSuffix(got[0].Message, "false || true") {
		t.Errorf("a change at the end of a rule: %s", messages(got))
	}
}
