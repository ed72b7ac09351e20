// SPDX-License-Identifier: Apache-2.0

package harness

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/service/protocols"
	"github.com/curfew-proxy/curfew/test/kit"
)

// keepUntracked gives "processes: never" to each SSH service in the agent's file that leaves the setting out. Otherwise
// the agent would try to load tracing programs, which kit.Isolate refuses, failing the suite. This is only a
// convenience: the host's safety doesn't depend on it.
func (a *Agent) keepUntracked(t testing.TB) {
	t.Helper()

	text, _ := os.ReadFile(a.ConfigPath()) // some tests remove the file
	if !mayTrack(string(text)) || !tracksByDefault(t, a.Program) {
		return
	}

	edited := addNever(string(text))
	if mayTrack(edited) {
		t.Fatalf("add processes: never to the SSH services in:\n%s", text)
	}
	kit.WriteFile(t, a.ConfigPath(), edited)
}

// mayTrack guesses whether a configuration has an SSH service that the default could apply to.
func mayTrack(text string) bool {
	type service struct {
		Protocol, Upstream, Processes string
		Connectors                    any
	}
	var file struct{ Services []service }
	if yaml.Unmarshal([]byte(text), &file) != nil {
		return false // the agent refuses it, too
	}

	return slices.ContainsFunc(file.Services, func(s service) bool {
		isSSH := cmp.Or(s.Protocol, protocols.Usual(s.Upstream)) == config.ProtocolSSH
		return isSSH && s.Processes == "" && s.Connectors == nil && !strings.Contains(s.Upstream, ".invalid:")
	})
}

var (
	sshOnItsOwnLine = regexp.MustCompile(`^( +)protocol: ['"]?ssh['"]?\s*$`)
	sshInBraces     = regexp.MustCompile(`protocol: ['"]?ssh\b['"]?`)
)

// addNever adds the setting next to each "protocol: ssh". A service in braces may have the setting already.
func addNever(text string) string {
	var edited strings.Builder
	for line := range strings.Lines(text) {
		if match := sshOnItsOwnLine.FindStringSubmatch(line); match != nil {
			line = match[1] + "processes: never\n" + line
		} else if !strings.Contains(line, "processes:") {
			line = sshInBraces.ReplaceAllString(line, "$0, processes: never")
		}
		edited.WriteString(line)
	}
	return edited.String()
}

// tracksByDefault reports whether a program takes "processes: never". Releases that refuse it don't have the default.
func tracksByDefault(t testing.TB, program string) bool {
	t.Helper()

	path := filepath.Join(t.TempDir(), "curfew.yaml")
	const text = "services: [{name: ssh, upstream: 'localhost:22', allow: 'false', processes: never}]\n"
	kit.WriteFile(t, path, text)

	out, err := exec.Command(program, "config", "check", "--no-files", path).CombinedOutput()
	return err == nil || !strings.Contains(string(out), "services[0].processes")
}
