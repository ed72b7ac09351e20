// SPDX-License-Identifier: Apache-2.0

package shell

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

func TestShellsReadQuotedValues(t *testing.T) {
	kit.Long(t)
	t.Setenv("HOME", t.TempDir())

	// These have one form for all shells, so it does not matter which system has printed them.
	common := []string{"{host}", "René Doe", `CORP\alice`, `\\server\a`, `C:\`, `sslkey='C:/O\'Neil/key.pem'`, "$HOME",
		"a`b", "idp!sp", "“a”", "d’Arc", "@ops", ",a", "a,", "-x.y", "-x:y", "[::1]:8443", "a;b&c|d", "(a)", "#", "~", "*"}
	mixed := []string{"O'Neil $HOME", "d’Arc `id`"}
	notInVersion5 := []string{"", `say "no"`, `O'Neil "Jo"`}
	onlyInSh := []string{"\x1b[2J'\n\t\\", "O'Neil!"}
	onWindows := func(s string) string { return quote(s, escapeForPowerShell) }

	for name, c := range map[string]struct {
		shell  peers.Shell
		quote  func(string) string
		values []string
	}{
		"sh":                    {peers.Sh, Quote, slices.Concat(common, mixed, notInVersion5, onlyInSh)},
		"PowerShell":            {peers.PowerShell(t), onWindows, slices.Concat(common, mixed, notInVersion5)},
		"PowerShell 5":          {peers.LegacyPowerShell(t), onWindows, slices.Concat(common, mixed)},
		"hint of a Linux agent": {peers.LegacyPowerShell(t), Quote, common},
	} {
		line := `printf '%s\n'`
		for _, value := range c.values {
			line += " " + c.quote(value)
		}

		program, args := c.shell(line)
		out, err := exec.Command(program, args...).CombinedOutput()
		if err != nil || string(out) != strings.Join(c.values, "\n")+"\n" {
			t.Errorf("%s: %s: %v\n%s", name, line, err, out)
		}
	}
}

// A user can choose her name, and an administrator on Windows can paste a hint of a Linux agent that has it.
func TestPowerShellRunsNothingOfAValueForSh(t *testing.T) {
	kit.Long(t)
	t.Setenv("HOME", t.TempDir())

	var script string
	for _, value := range []string{"O'Neil $(exit 3)", `a'"; exit 4; #`, "a’; exit 5; ‘$", "a'”; exit 6; “", "\t'\nexit 7"} {
		script += "printf %s " + QuoteForSh(value) + "\nprintf %s --name=" + QuoteForSh(value) + "\n"
	}

	program, args := peers.PowerShell(t)(script + "printf end")
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil || !strings.HasSuffix(string(out), "end") {
		t.Errorf("%s%v\n%s", script, err, out)
	}
}
