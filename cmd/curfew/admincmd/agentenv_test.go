// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/test/kit"
)

func TestTheEnvironmentNamesTheAgentOnlyOnAHostWithoutOne(t *testing.T) {
	const named = "127.0.0.1:7"
	present := t.TempDir()
	absent := filepath.Join(present, "absent")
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
		if got, _ := chosenAgent(t, tc.socket, tc.command); got != tc.want {
			t.Errorf("%+v: the agent is %q", tc, got)
		}
	}
}

// chosenAgent returns the agent of a command line, and what choosing it printed.
func chosenAgent(t *testing.T, socket, command string) (agent, printed string) {
	var errOut strings.Builder
	a := &app{App: &cli.App{Err: &errOut, Socket: socket}}
	root := &cobra.Command{}
	root.AddCommand(Commands(a.App)...)

	cmd, flags, _ := root.Find(strings.Fields(command))
	kit.Check(t, cmd.ParseFlags(flags))
	a.Running = cmd

	kit.Check(t, a.chooseAgent(cmd))
	if a.Given("agent") != a.Agent {
		t.Errorf("%s: hints would name %q instead of %q", command, a.Given("agent"), a.Agent)
	}
	return a.Agent, errOut.String()
}

func TestTheOnlyKnownClusterIsTheDefaultAgent(t *testing.T) {
	const last = "gw0.test:8443"
	t.Setenv(cli.AgentEnv, "")
	usual := signsOfAnAgent
	t.Cleanup(func() { signsOfAnAgent = usual })

	for name, tc := range map[string]struct {
		clusters  []string // of each known agent; empty for a standalone one
		hasAgent  bool
		command   string
		wantAgent string
	}{
		"no sign-in":                   {nil, false, "sessions", ""},
		"a standalone agent":           {[]string{""}, false, "kill --subject alice", last},
		"one cluster at two addresses": {[]string{"a", "a"}, false, "sessions", last},
		"two clusters":                 {[]string{"a", "b"}, false, "sessions", ""},
		"two standalone agents":        {[]string{"", ""}, false, "sessions", ""},
		"an agent on this host":        {[]string{"a"}, true, "sessions", ""},
		"a command for this host":      {[]string{"a"}, false, "kill --local --all", ""},
	} {
		for _, env := range []string{"HOME", "XDG_CONFIG_HOME", "AppData"} {
			t.Setenv(env, t.TempDir())
		}
		home := kit.Must(client.Home())(t)
		kit.Check(t, os.MkdirAll(home, 0o700))

		signsOfAnAgent = nil
		if tc.hasAgent {
			signsOfAnAgent = []string{home}
		}

		// None of the agents has a session, as after an expiration.
		for i, cluster := range tc.clusters {
			dir := filepath.Join(home, fmt.Sprintf("gw%d.test_8443", i))
			kit.Check(t, os.Mkdir(dir, 0o700))
			kit.WriteFile(t, filepath.Join(dir, "agent.json"), fmt.Sprintf(`{"address": "gw%d.test:8443"}`, i))
			kit.WriteFile(t, filepath.Join(dir, "cluster.json"), fmt.Sprintf(`{"cluster": %q}`, cluster))
			kit.WriteFile(t, filepath.Join(home, "current"), "gw0.test_8443")
		}

		agent, printed := chosenAgent(t, cli.DefaultSocket, tc.command)
		if agent != tc.wantAgent || strings.Contains(printed, last) != (agent != "") {
			t.Errorf("%s: the agent is %q, and the output %q", name, agent, printed)
		}
	}
}
