// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill/hostlogins"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakemarks"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

const sshBehindConnectors = "  - {name: ssh, protocol: ssh, upstream: %q, connectors: {}, allow: 'true'}\n"

// startFakeRoot starts the root process of a connector's host on a fake kernel, and returns its run directory.
func startFakeRoot(t *testing.T, kernel *fakemarks.Kernel, sshd string) string {
	run := kit.Must(os.MkdirTemp("", "curfew-test-"))(t) // the path of a socket must be short
	t.Cleanup(func() { _ = os.RemoveAll(run) })
	kit.Check(t, os.Chmod(run, 0o755))

	root := hostlogins.Root{Kernel: kernel, Run: run, Allow: []string{sshd}, UID: harness.ConnectorUser,
		GID: harness.ConnectorUser, Log: slog.New(slog.DiscardHandler)}
	ctx, stop := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	serving.Go(func() {
		defer stop()
		if err := root.Serve(t.Context(), stop); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(serving.Wait)

	<-ctx.Done() // it's ready, or it failed
	return run
}

// recordLogins returns a directory with the state of a node. Through it, bob left a job on a host that tracks
// processes, and carl logged in to a host that doesn't.
func (r release) recordLogins(t *testing.T) string {
	sshd := peers.StartEcho(t)
	a := harness.Start(t, harness.Config{Program: r.program(t), Extra: harness.OwnCluster(t),
		Services: fmt.Sprintf(sshBehindConnectors, sshd)})

	kernel := fakemarks.New()
	for name, args := range map[string][]string{
		"tracked":   {"--run", startFakeRoot(t, kernel, sshd)},
		"untracked": nil,
	} {
		c := harness.Connector{Program: r.program(t), Token: a.ConnectorToken(t, name), Allow: []string{sshd}, Args: args}
		c.Start(t)
		a.WaitConnector(t, name)
	}
	a.WaitOutput(t, "tracks_processes", "connectors", "-o", "json")

	for user, service := range map[string]string{"bob": "ssh.tracked", "carl": "ssh.untracked"} {
		_, files := a.CreateSession(t, user, time.Hour)
		conn := a.Dial(t, files, service, "curfew")
		probe.MustWork(t, conn)
		kit.Check(t, conn.Close())
	}
	kernel.Start(kit.Must(kernel.Claims())(t)[0].Login, "tmux", fakemarks.Obeys)

	a.Stop(t) // before the connectors, because an agent forgets one that has been away for a day
	dir := t.TempDir()
	kit.Must(tool(a.Dir, "cp", "-r", "state", "state.mark", dir))(t)
	return dir
}

// Both connectors are off, so the node only knows about the logins from its files.
func TestStoredLoginsBehindConnectors(t *testing.T) {
	each(t, sinceNinth, func(t *testing.T, r release) {
		sample := filepath.Join(r.sample(t), "logins")
		kit.Check(t, os.Remove(filepath.Join(sample, "state", "cluster", "home.json")))        // the node moves to this host
		setTimes(t, filepath.Join(sample, "state", "untracked-logins.json"), "at", time.Now()) // they last 30 days

		a := harness.Start(t, harness.Config{Extra: harness.OwnCluster(t),
			Services: fmt.Sprintf(sshBehindConnectors, "127.0.0.1:9")})
		restartWithState(t, a, sample)

		res, out := a.KillJSON(t, "--subject", "bob", "--wait", "1s")
		if out.Code != 3 || !res.Verdict.Has(api.ProblemProcessLeft) || !strings.Contains(res.Verdict.String(), "tracked") {
			t.Errorf("the job on a host that doesn't respond is missing: %+v", out)
		}

		res, out = a.KillJSON(t, "--subject", "carl", "--wait", "1s")
		if !slices.Equal(res.Untracked, []string{"ssh"}) {
			t.Errorf("the untracked login is missing: %+v", out)
		}
	})
}
