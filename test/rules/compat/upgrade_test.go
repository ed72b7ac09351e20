// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// use leaves everything that an agent and a client store: a live session that has replaced another, with tokens; an
// end; and a cutoff. It returns the desk of the live session, and the files of the ended one.
func (s *site) use(t *testing.T, r release) (*desk, harness.Credentials) {
	t.Helper()
	d := newDesk(t, s.Program, s)
	d.login(t)
	d.signIn(t, append(r.extend(), "--bind-address")...)
	_, killed := s.CreateSession(t, "batch/7", time.Hour)
	s.Connect(t, killed, "echo")
	s.MustCurfew(t, "kill", "--subject", "batch/7", "--reason", `laptop "stolen"`)
	s.logOutAtProvider(t, "left-the-company")
	return d, killed
}

// extend returns the release's command that renews a session.
func (r release) extend() []string {
	if r == first {
		return []string{"login", "--extend"}
	}
	return []string{"extend"}
}

func TestUpgradeOfASingleAgent(t *testing.T) {
	kit.Long(t)
	each(t, releases, func(t *testing.T, r release) {
		s := startSite(t, harness.Config{Program: r.program(t)})
		d, killed := s.use(t, r)
		list := []string{"sessions", "list", "--all", "-o", "json"}
		restart(t, s.Agent, s.Program) // without the counters that no release stores
		before := s.MustCurfew(t, list...).Stdout
		s.Stop(t)
		checkSessionFile(t, copyDir(t, s.State()))

		for range 2 { // the second start finds what the first one has written
			restart(t, s.Agent, harness.Binary(t))
		}
		keeps(t, "sessions", decode(t, []byte(before)), decode(t, []byte(s.MustCurfew(t, list...).Stdout)), moving...)
		if _, err := s.TryConnect(t, killed, "echo"); !probe.IsEnd(t, err) {
			t.Error("a killed session is back")
		}
		conn := s.Connect(t, d.Credentials(t), "echo")
		d.run(t, 0, "status") // the old client still trusts the gateway
		d.Program = harness.Binary(t)
		tunnel := d.localPort(t, "connect", "echo")

		revoked := s.provider.Revoked.Load()
		s.MustCurfew(t, "kill", "--subject", subject)
		probe.MustBeCut(t, conn)
		probe.MustBeCut(t, tunnel)
		harness.Eventually(t, "the revocation of the tokens that the release has stored", func() error {
			if now := s.provider.Revoked.Load(); now == revoked {
				return fmt.Errorf("still %d tokens", now)
			}
			return nil
		})
		s.MustCurfew(t, "audit", "verify", "--dir", filepath.Join(s.Dir, "audit"))
		if r != first {
			kit.Check(t, contains(s.MustCurfew(t, "audit", "--action", "kill").Stdout, "stolen"))
		}
	})
}

// moving are the fields of a listed session that depend on the time of the request.
var moving = []string{"left_seconds", "idle_left_seconds"}

func TestClientsAndAgentsOfOtherReleases(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		old, now := r.program(t), harness.Binary(t)
		t.Run("old client", func(t *testing.T) { workingDay(t, r, old, now) })
		t.Run("old agent", func(t *testing.T) { workingDay(t, r, now, old) })
	})
}

// workingDay runs the commands of a release for users and operators, and checks their exit codes.
func workingDay(t *testing.T, r release, client, agent string) {
	s := startSite(t, harness.Config{Program: agent})
	d := newDesk(t, client, s)
	d.run(t, 1, "connect", "echo")
	d.run(t, 2, "kill")
	d.login(t)
	conns := []net.Conn{d.localPort(t, "connect", "echo"), s.Connect(t, d.Credentials(t), "echo")}
	conns = append(conns, d.localPort(t, "up", "--foreground"))
	d.signIn(t, r.extend()...)
	for _, conn := range conns {
		probe.MustWork(t, conn)
	}
	for _, command := range []string{"status", "sessions", "connections", "services", "events"} {
		decode(t, []byte(d.run(t, 0, command, "-o", "json").Stdout))
	}
	d.run(t, 0, "kill", "--subject", subject, "--reason", "laptop stolen", "--wait", "20s")
	for _, conn := range conns {
		probe.MustBeCut(t, conn)
	}
	kit.Check(t, contains(d.run(t, 4, "connect", "echo").Stderr, "laptop stolen"))

	d = newDesk(t, client, s)
	d.login(t)
	conn := s.Connect(t, d.Credentials(t), "echo")
	d.run(t, 0, "logout")
	probe.MustBeCut(t, conn)
}

// A package replaces the program before it restarts the agent, and does not restart it if the configuration is refused.
func TestCommandsOnTheHostOfAnOldAgent(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		s := startSite(t, harness.Config{Program: r.program(t)})
		s.Program = harness.Binary(t)
		_, files := s.CreateSession(t, subject, time.Hour)
		conn := s.Connect(t, files, "echo")
		run := s.RunDir()
		s.MustCurfew(t, "reload", "--run", run)
		s.MustCurfew(t, "kill", "--local", "--run", run, "--subject", subject)
		probe.MustBeCut(t, conn)
		if _, err := s.TryConnect(t, files, "echo"); !probe.IsEnd(t, err) {
			t.Error("the killed session can connect")
		}
	})
}

// `curfew up` runs on when its program is replaced, and programs are configured with its ports.
func TestUpOfAnotherRelease(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		programs := []string{r.program(t), harness.Binary(t)}
		d := newDesk(t, programs[0], startSite(t, harness.Config{}))
		d.login(t)
		port := fmt.Sprint(peers.FreePort(t)) // other tests could take the usual one between the two runs
		kit.Check(t, os.WriteFile(filepath.Join(d.home(), "ports.json"), fmt.Appendf(nil, `{"%s/echo": %s}`, d.site.Gateway, port), 0o600))
		for range 2 {
			conn := d.localPort(t, "up", "--foreground")
			slices.Reverse(programs)
			d.Program = programs[0]
			kit.Check(t, contains(d.run(t, 0, "status").Stdout, port))
			d.run(t, 0, "down")
			probe.MustBeCut(t, conn)
		}
	})
}
