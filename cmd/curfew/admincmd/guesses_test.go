// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

func TestRemovingAConnectorWithTheWrongCommand(t *testing.T) {
	var warnings strings.Builder
	a := &app{App: &cli.App{Err: &warnings, Output: "text"}}
	rows := []api.ConnectorInfo{{Name: "web17"}, {Name: "web18", Labels: map[string]string{"site": "farm"}}}

	_, err := connectorList.search(a, rows, connectorCells, []string{"remove", "web17"})
	if h, ok := errors.AsType[*cli.Hinted](err); !ok || !strings.HasSuffix(h.Hint, "curfew cluster remove web17") {
		t.Errorf("%#v", err)
	}

	// The verb is a part of a label, so a row matches.
	found, err := connectorList.search(a, rows, connectorCells, []string{"rm", "web18"})
	if err != nil || len(found) != 1 || !strings.Contains(warnings.String(), "nothing was changed") {
		t.Errorf("%v, %v, %q", found, err, warnings.String())
	}
}

func TestAdministratorWhoForgetsTheAgentFlag(t *testing.T) {
	t.Setenv("CURFEW_HOME", t.TempDir())
	t.Setenv(cli.AgentEnv, "curfew.example.com:8443")

	for _, cause := range []error{fs.ErrNotExist, fs.ErrPermission} {
		a := &app{App: &cli.App{}}
		root := &cobra.Command{}
		root.AddCommand(Commands(a.App)...)
		cmd, _, _ := root.Find([]string{"sessions"})
		a.Socket = cli.DefaultSocket

		e := &api.Error{Code: api.CodeUnreachable, Hint: "start it", Cause: cause}
		a.suggestAgentFlag(cmd, e)
		if !strings.Contains(e.Hint, "add --agent curfew.example.com") {
			t.Errorf("%v: %s", cause, e.Hint)
		}

		_, noConfig := os.Stat(cli.DefaultConfig)
		if cause == fs.ErrNotExist && noConfig != nil && strings.Contains(e.Hint, "start it") {
			t.Errorf("on a host without an agent: %s", e.Hint)
		}
	}
}
