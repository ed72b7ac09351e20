// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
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
		{what: "a new ID", name: "db3", machine: "b", lost: clusterDir, want: "db3"},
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

		env := &environment{log: slog.New(slog.DiscardHandler),
			initial: &runtimeConfig{Proxy: settings.Proxy{Config: c, Host: cluster.Host{System: step.machine}}}}
		env.config.Store(env.initial)
		certs := certificates{environment: env}
		if err := certs.openNode(t.Context(), step.running); err != nil {
			t.Fatal(err)
		}

		if needsRestart := len(env.initial.Fixed) > 0; c.Name != step.want || needsRestart != step.running {
			t.Errorf("after %s, the name is %s, not %s; needs a restart: %t", step.what, c.Name, step.want, needsRestart)
		}
	}
}
