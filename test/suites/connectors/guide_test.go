// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// varying matches the IDs of tokens, times and addresses.
var varying = regexp.MustCompile(`\b[0-9a-f]{32}\b|\b\d+[-:.][-:.\d]+\b`)

// follow runs the command in a section of the guide, compares its output, and returns its standard output.
func (m *member) follow(heading string) string {
	m.t.Helper()
	line, shown, _ := strings.Cut(kit.ManualBlocks(m.t, "docs/guides/connectors.md", heading, "console")[0], "\n")
	args := strings.Fields(strings.ReplaceAll(strings.TrimPrefix(line, "gw# curfew "), "'", ""))

	res := m.MustCurfew(m.t, args...)
	if got := strings.ReplaceAll(res.Stdout+res.Stderr, m.Name, "gw"); !kit.IsShown(shown, got, varying) {
		m.t.Errorf("the guide shows:\n%sbut %s prints:\n%s", shown, line, got)
	}
	return res.Stdout
}

func TestGuide(t *testing.T) {
	t.Parallel()
	settings := kit.ManualBlocks(t, "docs/guides/connectors.md", "Connect a host", "yaml")[0]
	m := newSite(t, strings.TrimPrefix(settings, "services:\n"))

	token := m.follow("Connect a host")
	(&harness.Connector{Token: token, Name: "web17", Allow: []string{"127.0.0.1:22"}, Args: []string{"--processes"}}).Start(t)
	m.WaitOutput(t, "tracks_processes", "connectors", "-o", "json")
	m.WaitConnector(t, "web17")

	m.follow("Verify the connection")
	m.follow("Rebuild a host")
	m.follow("Remove a host")
}
