// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// installed returns the path of a link to a program, and a function that replaces it as a package would.
func installed(t *testing.T, program string) (path string, replace func(program string)) {
	path = filepath.Join(t.TempDir(), "curfew")
	kit.Check(t, os.Symlink(program, path))
	return path, func(program string) { kit.Check(t, errors.Join(os.Remove(path), os.Symlink(program, path))) }
}

// The release's proxy process goes on relaying, and asks the tree's about each decision.
func TestUpgradeInPlaceCutsNothing(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		program, replace := installed(t, r.program(t))
		s := startSite(t, harness.Config{Program: program})
		working, waiting := newDesk(t, r.program(t), s), newDesk(t, r.program(t), s)
		working.login(t)
		conns := []net.Conn{s.Connect(t, working.Credentials(t), "echo"), working.localPort(t, "connect", "echo")}
		s.MustCurfew(t, "lock", "--subject", "mallory", "--reason", "has left")
		finishSignIn := waiting.beginSignIn(t, "login", s.Gateway, "--accept-new")
		locks := s.MustCurfew(t, "locks", "-o", "json").Stdout

		replace(harness.Binary(t))
		s.Upgrade(t)
		status := kit.Must(s.Control.Status(t.Context()))(t)
		if status.Version == r.String() || len(status.OldProcesses) != 1 || status.Connections != len(conns) {
			t.Fatalf("after the upgrade: %+v", status)
		}
		for _, conn := range conns {
			probe.MustWork(t, conn)
		}
		keeps(t, "locks", decode(t, []byte(locks)), decode(t, []byte(s.MustCurfew(t, "locks", "-o", "json").Stdout)))
		create := s.Curfew(t, "sessions", "create", "--subject", "mallory", "--out", t.TempDir())
		kit.Check(t, contains(create.Stderr, "a lock applies"))
		finishSignIn()
		conns = append(conns, s.Connect(t, waiting.Credentials(t), "echo"))

		oldest := kit.Must(s.Control.Connections(t.Context(), control.ConnectionFilter{}))(t)[0]
		s.Program = harness.Binary(t)
		s.MustCurfew(t, "kill", "--connection", fmt.Sprint(oldest.ID))
		probe.MustBeCut(t, conns[0])
		conns = conns[1:]
		kit.Eventually(t, "the old process to release it", func() bool {
			return kit.Must(s.Control.Status(t.Context()))(t).Connections == len(conns)
		})

		kill, result := s.KillJSON(t, "--subject", subject)
		if result.Code != 0 || !kill.Verified || kill.Destroyed+kill.Gone != len(conns) {
			t.Errorf("kill: %+v", result)
		}
		for _, conn := range conns {
			probe.MustBeCut(t, conn)
		}
		s.MustCurfew(t, "audit", "verify")
	})
}

// The settings of the guide for a small company, with a provider and servers that don't run.
const (
	smallCompany = `sessions: {absolute_timeout: 12h, idle_timeout: 1h}
providers: [{name: sso, issuer: 'https://127.0.0.1:1', client_id: curfew}]
admins: [{allow: '"security" in identity.groups', roles: [view, kill]}]`

	smallCompanyServices = `  - {name: db, protocol: postgres, upstream: '127.0.0.1:5432',
     allow: '"dba" in identity.groups'}
  - {name: ssh, protocol: ssh, connectors: {}, upstream: '127.0.0.1:22', allow: '"ops" in identity.groups'}
`
)

// complaints returns the warnings of all nodes about their cluster, which include differences between their settings.
func complaints(t *testing.T, c *harness.Cluster) (list []string) {
	for _, n := range c.Nodes {
		list = append(list, kit.Must(n.Control.Nodes(t.Context()))(t).Warnings...)
	}
	return list
}

// awaitVersion waits until all nodes know which release a node runs, and have its lease, which names its latest record.
func awaitVersion(t *testing.T, c *harness.Cluster, upgraded *harness.Node) {
	version := kit.Must(upgraded.Control.Status(t.Context()))(t).Version
	isCurrent := func(x api.NodeInfo) bool {
		return x.Name == upgraded.Name && x.Version == version && (x.Self || x.Leased)
	}
	for _, n := range c.Nodes {
		kit.Eventually(t, "the new record at "+n.Name, func() bool {
			return slices.ContainsFunc(kit.Must(n.Control.Nodes(t.Context()))(t).Nodes, isCurrent)
		})
	}
}

func TestRollingUpgradeInPlace(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		programs, replace := make([]string, 3), make([]func(string), 3)
		for i := range programs {
			programs[i], replace[i] = installed(t, r.program(t))
		}
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 3, Programs: programs,
			Service: ", replica_group: echo", Extra: smallCompany, Services: smallCompanyServices})
		c.Nodes[0].MustCurfew(t, "cluster", "promote", c.Nodes[1].Name)
		_, files := c.Nodes[0].CreateSession(t, subject, time.Hour)
		var conns []net.Conn
		for _, n := range c.Nodes {
			conns = append(conns, n.Echo(t, files))
		}

		for i, n := range c.Nodes {
			replace[i](harness.Binary(t))
			n.Upgrade(t)
			c.WaitJoined(t, c.Nodes...)
			awaitVersion(t, c, n)
			if list := complaints(t, c); len(list) > 0 {
				t.Errorf("with %d upgraded nodes: %q", i+1, list)
			}

			user := fmt.Sprint("user", i)
			_, short := n.CreateSession(t, user, time.Hour)
			killEverywhere(t, c, c.Nodes[(i+1)%3], user, short)
			for _, conn := range conns {
				probe.MustWork(t, conn)
			}
		}
		c.Nodes[2].Stop(t) // with a connection in the release's process
		harness.Eventually(t, "the stop", func() error { return contains(c.Nodes[0].Curfew(t, "nodes").Stdout, "left") })
		c.Nodes[0].MustCurfew(t, "kill", "--subject", subject, "--wait", harness.Timeout.String())
		for _, conn := range conns {
			probe.MustBeCut(t, conn)
		}
	})
}
