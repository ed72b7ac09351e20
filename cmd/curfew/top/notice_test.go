// SPDX-License-Identifier: Apache-2.0

package top

import (
	"slices"
	"strings"
	"testing"

	"github.com/charmbracelet/x/ansi"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestAFailedLockNamesThePersonAndKeepsBothCommandsWhole(t *testing.T) {
	req := api.KillRequest{Subject: "alice", Lock: true, Reason: "a; b"}
	res := api.KillResult{Verified: true, Sessions: []session.ID{{1}}, PeopleCount: 1}
	res.Nodes = []api.KilledNode{{Name: "db2", State: api.KillSilent}}
	res.People = []api.KilledPerson{{Subject: "1", Email: "alice@example.com"}}

	var lines []string
	for _, line := range ordered(req, res, nil).lines(80, 20) {
		lines = append(lines, strings.TrimSpace(ansi.Strip(line)))
	}

	all := strings.Join(lines, " ")
	hasCommands := slices.Contains(lines, req.LockCommand()) && slices.Contains(lines, req.LocalCommand())
	if !hasCommands || !strings.Contains(all, "terminated for alice@example.com:") {
		t.Errorf("got:\n%s", strings.Join(lines, "\n"))
	}
}
