// SPDX-License-Identifier: Apache-2.0

//go:build linux

package certificates

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/trust/keyhome"
)

func TestNodeKeepsItsName(t *testing.T) {
	state := t.TempDir()
	for _, step := range []struct {
		what, name, machine, lost, want string
		explicit, running               bool
	}{
		{what: "the first start", name: "db1", machine: "a", want: "db1"},
		{what: "a new host name", name: "db1.corp.test", machine: "a", want: "db1"},
		{what: "the state of an earlier release", name: "other", machine: "a", lost: nameFile, want: "db1"},
		{what: "an upgrade", name: "main", machine: "a", explicit: true, running: true, want: "db1"},
		{what: "an explicit name", name: "main", machine: "a", explicit: true, want: "main"},
		{what: "a clone", name: "db2", machine: "b", want: "db2"},
		{what: "a new ID", name: "db3", machine: "b", lost: "cluster", want: "db3"},
	} {
		c := &config.Config{Name: step.name, State: state}
		if step.explicit {
			c.ExplicitName = step.name
		}
		if step.lost != "" {
			if err := os.RemoveAll(filepath.Join(state, step.lost)); err != nil {
				t.Fatal(err)
			}
		}

		initial := &settings.Proxy{Config: c, Host: keyhome.Host{System: step.machine}}
		certs := New(settings.NewLive(initial), hostclock.Clock{}, slog.New(slog.DiscardHandler))
		if err := certs.OpenNode(t.Context(), step.running); err != nil {
			t.Fatal(err)
		}

		if needsRestart := len(initial.Fixed) > 0; c.Name != step.want || needsRestart != step.running {
			t.Errorf("after %s, the name is %s, not %s; needs a restart: %t", step.what, c.Name, step.want, needsRestart)
		}
	}
}
