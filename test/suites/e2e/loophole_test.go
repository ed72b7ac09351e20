// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// After an unattended upgrade, a host reboots with a rule that the previous release accepted.
func TestAnUnsafeRuleThatWasInUseStillStarts(t *testing.T) {
	t.Parallel()
	const unsafe = `size(identity.groups) == 0`
	with := func(rule string) harness.Config {
		return harness.Config{Services: "  - {name: db, upstream: '127.0.0.1:9', allow: '" + rule + "'}\n"}
	}
	a := harness.Start(t, with(`size(identity.groups) == 1`))
	check := func(args ...string) harness.Result {
		return a.Curfew(t, append([]string{"config", "check", a.ConfigPath()}, args...)...)
	}

	a.Configure(t, with(unsafe))
	for _, r := range []harness.Result{check(), check("--wait-for-addresses"), a.Curfew(t, "reload"), a.Curfew(t, "upgrade")} {
		if r.Code == 0 || !strings.Contains(r.Stderr, "excludes a group") {
			t.Errorf("a new unsafe rule: %+v", r)
		}
	}

	a.Stop(t)
	recorded := filepath.Join(a.State(), "recorded-config.json")
	text, err := os.ReadFile(recorded)
	if err == nil {
		err = os.WriteFile(recorded, []byte(strings.Replace(string(text), "== 1", "== 0", 1)), 0o600)
	}
	kit.Check(t, err)

	if r := check("--wait-for-addresses"); r.Code != 0 {
		t.Fatalf("the unit's check: %+v", r)
	}
	a.Run(t)
	if r := a.Curfew(t, "status"); !strings.Contains(r.Stdout, "services[0].allow: the rule excludes a group") {
		t.Errorf("the agent reports no problem: %+v", r)
	}
	for _, r := range []harness.Result{check(), a.Curfew(t, "reload"), a.Curfew(t, "upgrade")} {
		if r.Code == 0 {
			t.Errorf("a recorded unsafe rule: %+v", r)
		}
	}

	a.Configure(t, with(`"staff" in identity.groups`))
	a.MustCurfew(t, "reload")
	if r := a.Curfew(t, "status"); strings.Contains(r.Stdout, "excludes a group") {
		t.Errorf("after the fix: %+v", r)
	}
}

func TestAMisreadValueThatWasInUseStillStarts(t *testing.T) {
	t.Parallel()
	const meant = "  - name: other\n    upstream: 127.0.0.1:9\n    allow: 'true'\n" +
		"  - name: db\n    upstream: 127.0.0.15:9\n    allow: 'true // staff && false'\n"
	misread := strings.NewReplacer("0.15", "0.1\t5", "staff ", "staff\n      ").Replace(meant)

	a := harness.Start(t, harness.Config{Services: meant})
	a.Stop(t)

	// Changes to other settings don't matter, but the value itself must be the recorded one.
	a.Configure(t, harness.Config{Services: strings.Replace(misread, "\t5", "\t6", 1)})
	if r := a.Curfew(t, "config", "check", a.ConfigPath(), "--wait-for-addresses"); r.Code == 0 {
		t.Errorf("a new mistake: %+v", r)
	}
	a.Configure(t, harness.Config{Services: strings.Replace(misread, "127.0.0.1:9", "127.0.0.1:10", 1)})
	a.MustCurfew(t, "config", "check", a.ConfigPath(), "--wait-for-addresses")
	a.Run(t)

	status := a.Curfew(t, "status")
	reload := a.Curfew(t, "reload")
	for _, problem := range []string{"services[1].upstream: this value contains a tab", "services[1].allow: YAML joins"} {
		if !strings.Contains(status.Stdout, problem) || reload.Code == 0 || !strings.Contains(reload.Stderr, problem) {
			t.Errorf("%q is missing: %+v\n%+v", problem, status, reload)
		}
	}
}
