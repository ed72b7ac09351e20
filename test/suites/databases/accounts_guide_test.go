// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// varying matches the IDs of sessions, addresses and durations.
var varying = regexp.MustCompile(`(?m)^[0-9a-z]{10} |\b[\d.]+(:\d+| ?[µm]?s)\b`)

// wantShown compares the output of a command with that in a guide.
func wantShown(t *testing.T, shown, got string) {
	t.Helper()
	if !kit.IsShown(shown, got, varying) {
		t.Errorf("the guide shows:\n%sbut the command prints:\n%s", shown, got)
	}
}

func testGuideOnStatements(t *testing.T, f *accountFixture) {
	c := f.agent.newOwner(t, f.trusted)
	release := f.blockWrites(t)
	c.open(t, f.write)
	f.waitAnswer(t, f.writers, "blocked_clients:1")

	line, shown, _ := strings.Cut(kit.ManualBlocks(t, "docs/guides/databases.md", "Verify statement cancellation", "console")[0], "\n")
	args := strings.Fields(strings.ReplaceAll(strings.TrimPrefix(line, "gw# curfew "), "alice", c.subject))
	got := f.agent.MustCurfew(t, args...).Stdout
	got = strings.Replace(got, ", with 1 warning", "", 1) // this user is a machine, which can come back
	wantShown(t, strings.ReplaceAll(shown, "alice", c.subject), got)
	release(0)
}

// testGuideOnAccounts runs the commands for a database. The fixture has applied the printed steps.
func testGuideOnAccounts(t *testing.T, f *accountFixture) {
	const guidesFile = "/etc/curfew/db.authority"
	file := filepath.Join(t.TempDir(), "db.authority")

	for _, block := range kit.ManualBlocks(t, "docs/guides/accounts.md", "Database accounts", "console") {
		line, shown, _ := strings.Cut(block, "\n")
		prompt, arguments, _ := strings.Cut(line, " curfew ")
		args := strings.Fields(strings.ReplaceAll(arguments, guidesFile, file))

		var got string
		if prompt == "laptop$" {
			// The shell reads the quotes.
			got = start(t, f.interns[0].laptop.Exec(t, "sh", "-c", "exec curfew "+arguments)).finish(t)
		} else {
			if strings.HasPrefix(arguments, "authority show") {
				args = append(args, "--config", f.agent.ConfigPath())
			}
			res := f.agent.Curfew(t, args...)
			got = strings.NewReplacer(file, guidesFile, f.agent.ConfigPath(), "/etc/curfew/curfew.yaml").
				Replace(res.Stdout + res.Stderr)
		}
		wantShown(t, shown, got)
	}
}
