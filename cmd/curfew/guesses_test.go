// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestCompletionOffersNoNameThatAShellWouldEvaluate(t *testing.T) {
	names := []string{"alice@example.com", "zoë", "$(reboot)", "a`id`", "two words", "--all", "a\tb", "a*", ""}
	source := func(context.Context, *cobra.Command, string) ([]string, error) { return names, nil }

	c := &cobra.Command{}
	c.SetContext(t.Context())
	if got, _ := complete(source)(c, nil, ""); !slices.Equal(got, []string{"alice@example.com", "zoë"}) {
		t.Errorf("%q", got)
	}
}

func TestRemovingAConnectorWithTheWrongCommand(t *testing.T) {
	var warnings strings.Builder
	a := &app{err: &warnings, output: "text"}
	rows := []api.ConnectorInfo{{Name: "web17"}, {Name: "web18", Labels: map[string]string{"site": "farm"}}}

	_, err := connectorList.search(a, rows, []string{"remove", "web17"})
	if h, ok := errors.AsType[*hinted](err); !ok || !strings.HasSuffix(h.hint, "curfew cluster remove web17") {
		t.Errorf("%#v", err)
	}

	// The verb is a part of a label, so a row matches.
	found, err := connectorList.search(a, rows, []string{"rm", "web18"})
	if err != nil || len(found) != 1 || !strings.Contains(warnings.String(), "has changed nothing") {
		t.Errorf("%v, %v, %q", found, err, warnings.String())
	}
}

func TestAdministratorWhoForgetsTheAgentFlag(t *testing.T) {
	t.Setenv("CURFEW_HOME", t.TempDir())
	t.Setenv(agentEnv, "curfew.example.com:8443")

	for _, cause := range []error{fs.ErrNotExist, fs.ErrPermission} {
		a := &app{}
		cmd, _, _ := a.newRootCmd().Find([]string{"sessions"})
		a.socket = defaultSocket

		e := &api.Error{Code: api.CodeUnreachable, Hint: "start it", Cause: cause}
		a.suggestAgentFlag(cmd, e)
		if !strings.Contains(e.Hint, "add --agent curfew.example.com") {
			t.Errorf("%v: %s", cause, e.Hint)
		}

		_, noConfig := os.Stat(defaultConfig)
		if cause == fs.ErrNotExist && noConfig != nil && strings.Contains(e.Hint, "start it") {
			t.Errorf("on a host without an agent: %s", e.Hint)
		}
	}
}
