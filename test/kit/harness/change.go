// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// RunDir returns the run directory.
func (a *Agent) RunDir() string { return filepath.Join(a.Dir, "run") }

// Edit replaces the first occurrence of a text in the configuration file. The test fails if there is none.
func (a *Agent) Edit(t testing.TB, old, text string) {
	t.Helper()

	before, after, found := strings.Cut(kit.ReadFile(t, a.ConfigPath()), old)
	if !found {
		t.Fatalf("the configuration of %s lacks %q", a.Name, old)
	}
	kit.WriteFile(t, a.ConfigPath(), before+text+after)
}

// Reconfigure is Edit followed by a reload, which finds the agent through its control socket.
func (a *Agent) Reconfigure(t testing.TB, old, text string) {
	t.Helper()
	a.Edit(t, old, text)
	a.MustCurfew(t, "reload")
}

// Reload runs "curfew reload", which must succeed.
func (a *Agent) Reload(t testing.TB) Result {
	t.Helper()
	return a.MustCurfew(t, "reload", "--run", a.RunDir())
}

// Upgrade runs "curfew upgrade", which must succeed.
func (a *Agent) Upgrade(t testing.TB) Result {
	t.Helper()
	return a.MustCurfew(t, "upgrade", "--run", a.RunDir())
}

// RestartAll stops all nodes, starts them together, and waits until they are ready.
func (r *Cluster) RestartAll(t testing.TB) {
	t.Helper()

	for _, n := range r.Nodes {
		n.Stop(t)
	}
	for _, n := range r.Nodes {
		n.Args = nil // the token to join is used up
		n.Launch(t)
	}
	for _, n := range r.Nodes {
		n.WaitReady(t)
	}
}
