// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"os"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func firewallBlocks(t *testing.T, language string) []string {
	return kit.ManualBlocks(t, "docs/guides/production.md", "Block direct access", language)
}

// checkFirewall fails unless the two rules of the guide are loaded, each once.
func checkFirewall(t *testing.T, when string) {
	t.Helper()
	if rules := must(t, "nft", "list", "ruleset"); strings.Count(rules, "5432") != 2 {
		t.Fatalf("the rules %s:\n%s", when, rules)
	}
}

// It needs the package, which TestFirstKill has installed. It leaves the rules in place, for TestFirewallAfterReboot.
func TestFirewallStepsLeaveOtherRulesAlone(t *testing.T) {
	rules := strings.ReplaceAll(firewallBlocks(t, "nft")[0], "22, ", "") // the tests come through that port
	kit.Check(t, os.WriteFile("/etc/curfew/firewall.nft", []byte(rules), 0o644))
	must(t, "nft", "add table ip other")

	for range 2 {
		must(t, "sh", "-ec", firewallBlocks(t, "sh")[0])
		checkFirewall(t, "after the steps")
		must(t, "nft", "list table ip other")
	}
}

func TestFirewallAfterReboot(t *testing.T) {
	checkFirewall(t, "after a reboot")
	if _, err := run("systemctl", "is-active", "nftables"); err == nil {
		t.Error("nftables.service has run, and has flushed all rules")
	}

	for _, verb := range []string{"start", "reload", "stop"} {
		must(t, "systemctl", verb, "nftables")
		checkFirewall(t, "after a "+verb+" of nftables.service")
	}

	must(t, "nft", "add table ip other")
	must(t, "sh", "-ec", firewallBlocks(t, "sh")[1])
	if left := must(t, "nft", "list", "tables"); left != "table ip other" {
		t.Errorf("the tables after the removal: %q", left)
	}
}
