// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

func TestTheEnvironmentNamesTheAgentOnlyOnAHostWithoutOne(t *testing.T) {
	const named = "127.0.0.1:7"
	present := t.TempDir()
	absent := filepath.Join(present, "absent")
	t.Setenv("CURFEW_HOME", present)
	t.Setenv(cli.AgentEnv, named)

	usual := signsOfAnAgent
	t.Cleanup(func() { signsOfAnAgent = usual })

	for _, tc := range []struct{ sign, socket, command, want string }{
		{absent, cli.DefaultSocket, "sessions", named},
		{absent, cli.DefaultSocket, "kill --subject alice", named},
		{absent, cli.DefaultSocket, "sessions --agent 127.0.0.1:9", "127.0.0.1:9"},
		{absent, cli.DefaultSocket, "kill --local --all", ""},
		{absent, cli.DefaultSocket, "audit verify", ""},
		{absent, absent, "sessions", ""},
		{present, cli.DefaultSocket, "sessions", ""},
	} {
		signsOfAnAgent = []string{absent, tc.sign}
		a := &app{App: &cli.App{Err: io.Discard, Socket: tc.socket}}
		root := &cobra.Command{}
		root.AddCommand(Commands(a.App)...)

		cmd, flags, _ := root.Find(strings.Fields(tc.command))
		if err := cmd.ParseFlags(flags); err != nil {
			t.Fatal(err)
		}
		a.Running = cmd

		if err := a.followAgentEnv(cmd); err != nil || a.Agent != tc.want || a.Given("agent") != tc.want {
			t.Errorf("%+v: the agent is %q (%v)", tc, a.Agent, err)
		}
	}
}
