// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session/store"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// use leaves everything that an agent and a client store: a live session that has replaced another, with tokens; an
// end; and a cutoff. It returns the desk of the live session.
func (s *site) use(t *testing.T) *desk {
	t.Helper()
	d := newDesk(t, s.Program, s)
	d.login(t)
	d.signIn(t, "extend", "--bind-address")
	_, killed := s.CreateSession(t, "batch/7", time.Hour)
	s.Connect(t, killed, "echo")
	s.MustCurfew(t, "kill", "--subject", "batch/7", "--reason", `laptop "stolen"`)
	s.logOutAtProvider(t, "left-the-company")
	return d
}

func TestUpgradeOfASingleAgent(t *testing.T) {
	kit.Long(t)
	each(t, releases, func(t *testing.T, r release) {
		state := filepath.Join(r.sample(t), "single")
		revive(t, state)
		s := startSiteAt(t, harness.Config{}, storedIssuer.FindString(kit.ReadFile(t, state, store.FileName)))
		_, live := s.CreateSession(t, "for-its-key", time.Hour)
		_, killed := s.CreateSession(t, "for-its-key", time.Hour)
		giveKey(t, state, subject, live)
		giveKey(t, state, "batch/7", killed)
		before, _ := entries(t, state)
		replaceState(t, s.Agent, state)

		s.runRenewed(t)
		restart(t, s.Agent, s.Program) // the second start finds what the first one has written
		checkListed(t, s, before)
		_, fresh := s.CreateSession(t, "for-its-ca", time.Hour)
		live.CA, killed.CA = fresh.CA, fresh.CA
		if _, err := s.TryConnect(t, killed, "echo"); !probe.IsEnd(t, err) {
			t.Error("a killed session is back")
		}

		conn := s.Connect(t, live, "echo")
		s.MustCurfew(t, "kill", "--subject", subject)
		probe.MustBeCut(t, conn)
	})
}

// Only the samples' authorities have a token key, an audit log and a user's directory.
func TestUpgradeOfAnAuthorityAndItsUser(t *testing.T) {
	kit.Long(t)
	each(t, releases, func(t *testing.T, r release) {
		s := r.installSample(t, harness.Config{})
		d := s.desk
		before, _ := entries(t, copyDir(t, s.State()))

		s.runRenewed(t)
		restart(t, s.Agent, s.Program) // the second start finds what the first one has written
		told := decode(t, []byte(s.listed)).(map[string]any)
		maps.DeleteFunc(told, func(field string, _ any) bool { return strings.HasSuffix(field, "left_seconds") })
		keeps(t, "live", told, checkListed(t, s.site, before)[told["id"]])
		if _, err := s.TryConnect(t, s.killed, "echo"); !probe.IsEnd(t, err) {
			t.Error("a killed session is back")
		}
		conn := s.Connect(t, d.Credentials(t), "echo")
		d.run(t, 0, "status") // the stored trust still fits the gateway
		tunnel := d.localPort(t, "connect", "echo")

		revoked := s.provider.Revoked.Load()
		if r != first { // a silent member would keep the kill from succeeding, and the tokens from being revoked
			s.MustCurfew(t, "cluster", "remove", "sample-2")
			s.MustCurfew(t, "cluster", "confirm-stopped", "sample-2")
		}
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
			kit.Check(t, contains(s.MustCurfew(t, "audit", "--action", "kill", "--since", "87600h").Stdout, "stolen"))
		}
	})
}

// checkListed fails unless the agent lists each stored session. It returns the list by ID.
func checkListed(t *testing.T, s *site, stored map[string]any) map[any]any {
	t.Helper()
	listed := map[any]any{}
	for _, one := range decode(t, []byte(s.MustCurfew(t, "sessions", "list", "--all", "-o", "json").Stdout)).([]any) {
		listed[one.(map[string]any)["id"]] = one
	}

	for _, entry := range stored {
		entry := entry.(map[string]any)
		if id, isSession := entry["id"]; isSession {
			maps.DeleteFunc(entry, func(field string, _ any) bool {
				return !slices.Contains([]string{"id", "identity", "method", "created", "deadline", "ended"}, field)
			})
			keeps(t, "stored", entry, listed[id])
		}
	}
	return listed
}

func TestClientsAndAgentsOfOtherReleases(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		old, now := r.program(t), harness.Binary(t)
		t.Run("old client", func(t *testing.T) { workingDay(t, old, now) })
		t.Run("old agent", func(t *testing.T) { workingDay(t, now, old) })
	})
}

// workingDay runs the commands of a release for users and operators, and checks their exit codes.
func workingDay(t *testing.T, client, agent string) {
	s := startSite(t, harness.Config{Program: agent})
	d := newDesk(t, client, s)
	d.run(t, 1, "connect", "echo")
	d.run(t, 2, "kill")
	d.login(t)
	conns := []net.Conn{d.localPort(t, "connect", "echo"), s.Connect(t, d.Credentials(t), "echo")}
	conns = append(conns, d.localPort(t, "up", "--foreground"))
	d.signIn(t, "extend")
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
