// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"io"
	"os/user"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client/addresses"
)

func TestSurveyOfAUserGetsOnlyTheAgentFromRoot(t *testing.T) {
	t.Setenv(cli.AgentEnv, "gw:1")
	cmd := surveyCommand(t.Context(), "/curfew", localUser{account: &user.User{HomeDir: "/home/alice"}}, "")

	isClean := cmd.Dir == "/" && slices.Equal(cmd.Env, []string{"HOME=/home/alice"})
	if !isClean || !slices.Contains(cmd.Args, "--agent=gw:1") {
		t.Errorf("%v runs in %q with %v", cmd.Args, cmd.Dir, cmd.Env)
	}
}

func TestHintsAtAddressesKeepTheUserAndNameTheAgent(t *testing.T) {
	var hints strings.Builder
	a := &app{App: &cli.App{Out: io.Discard, Err: &hints}}
	a.Running = a.newAddressesCmd()
	if err := a.Running.ParseFlags([]string{"--user", "alice"}); err != nil {
		t.Fatal(err)
	}

	a.hintAtAddresses(addresses.Report{Addresses: []addresses.Entry{{State: addresses.New}}})
	installed := []addresses.Installation{{UID: 7, Agent: "gw:1"}}
	if err := a.printRemoved(removeResult{}, localUser{uid: 7}, installed, false); err != nil {
		t.Fatal(err)
	}

	for _, want := range []string{"--install --user alice\n", "--remove --agent gw:1 --user alice\n"} {
		if !strings.Contains(hints.String(), want) {
			t.Errorf("no %q in:\n%s", want, hints.String())
		}
	}
}
