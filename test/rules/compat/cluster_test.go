// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// killEverywhere connects through each node, and kills the session at one.
func killEverywhere(t *testing.T, c *harness.Cluster, at *harness.Node, user string, files harness.Credentials) {
	t.Helper()
	var conns []net.Conn
	for _, n := range c.Nodes {
		conns = append(conns, n.Echo(t, files))
	}
	kill, result := at.KillJSON(t, "--subject", user, "--wait", harness.Timeout.String())
	if result.Code != 0 || len(kill.Nodes) != len(c.Nodes) {
		t.Errorf("kill at %s: %+v", at.Program, result)
	}
	for _, conn := range conns {
		probe.MustBeCut(t, conn)
	}
	refusedEverywhere(t, c, files)
}

func refusedEverywhere(t *testing.T, c *harness.Cluster, files harness.Credentials) {
	t.Helper()
	for _, n := range c.Nodes {
		if _, err := n.TryEcho(t, files); !probe.IsEnd(t, err) {
			t.Errorf("%s accepts a killed session", n.Program)
		}
	}
}

func TestClusterOfOldAndNewNodes(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		old, now := r.program(t), harness.Binary(t)
		for name, programs := range map[string][]string{"old authority": {old, now, old}, "new authority": {now, old}} {
			t.Run(name, func(t *testing.T) {
				c := harness.StartCluster(t, harness.ClusterConfig{Nodes: len(programs), Programs: programs})
				var killed harness.Credentials
				for i, n := range c.Nodes {
					user := fmt.Sprint(subject, i)
					_, killed = n.CreateSession(t, user, time.Hour)
					killEverywhere(t, c, c.Nodes[(i+1)%len(c.Nodes)], user, killed)
				}
				_, live := c.Nodes[0].CreateSession(t, subject, time.Hour)
				for _, n := range c.Nodes {
					n.Args = nil // without a token, only the stored identity lets it in
					restart(t, n.Agent, now)
					c.WaitJoined(t, c.Nodes...)
				}
				refusedEverywhere(t, c, killed)
				killEverywhere(t, c, c.Nodes[1], subject, live)
				mustTakeMaintenance(t, c)
			})
		}
	})
}

func mustTakeMaintenance(t *testing.T, c *harness.Cluster) {
	t.Helper()
	s, files := c.Nodes[1].CreateSession(t, "worker", time.Hour)
	conn := c.Nodes[1].Echo(t, files)

	harness.Eventually(t, "the records of the upgraded members", func() error {
		return contains(c.Nodes[0].Curfew(t, "kill", "--all", "--spare-processes", "--dry-run").Stdout, "would terminate")
	})
	c.Nodes[0].MustCurfew(t, "kill", "--all", "--spare-processes", "--wait", harness.Timeout.String())

	probe.MustBeCut(t, conn)
	refusedEverywhere(t, c, files)
	kit.Check(t, contains(c.Nodes[1].Curfew(t, "sessions", "show", s.ID.String()).Stdout, "maintenance"))
}

// The steps are those of "From the first release" in CHANGELOG.md.
func TestUpgradeOfTheFirstCluster(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	sample := first.sample(t)
	states := []string{filepath.Join(sample, "authority"), filepath.Join(sample, "member"),
		copyDir(t, filepath.Join(sample, "member"))}
	shared := kit.Must(tls.LoadX509KeyPair(states[0]+"/agent-cert.pem", states[0]+"/agent-key.pem"))(t).
		Leaf.RawSubjectPublicKeyInfo
	revive(t, states...)

	c := harness.StartCluster(t, harness.ClusterConfig{Nodes: len(states)})
	_, killed := c.Nodes[0].CreateSession(t, "for-its-key", time.Hour)
	_, live := c.Nodes[0].CreateSession(t, "for-its-key", time.Hour)
	for i, n := range c.Nodes {
		giveKey(t, states[i], "batch/7", killed)
		giveKey(t, states[i], "at-the-member", live)
		replaceState(t, n.Agent, states[i])
		kit.Check(t, os.RemoveAll(n.RunDir()))
		kit.Check(t, os.RemoveAll(filepath.Join(n.Dir, "audit")))
	}
	for _, n := range c.Nodes { // no node begins a cluster of its own
		n.Program, n.Args = harness.Binary(t), nil
		n.Launch(t)
		n.WaitExit(t)
		kit.Check(t, contains(n.Log(), "was in a cluster of the first release"))
	}

	dir := filepath.Join(c.Nodes[0].State(), "cluster")
	kit.Check(t, os.Rename(dir, dir+".old"))
	c.Nodes[0].Launch(t)
	c.Nodes[0].Found(t)
	token := c.Token(t, "--uses", "2")
	for _, n := range c.Nodes[1:] {
		n.Args = []string{"--join", token}
		n.Run(t)
	}
	c.WaitJoined(t, c.Nodes...)
	c.Nodes[1].Args = nil
	restart(t, c.Nodes[1].Agent, harness.Binary(t))
	c.WaitJoined(t, c.Nodes...)

	_, fresh := c.Nodes[0].CreateSession(t, "for-its-ca", time.Hour)
	live.CA, killed.CA = fresh.CA, fresh.CA
	for _, n := range c.Nodes {
		if bytes.Equal(gatewayKey(n.Echo(t, live)), shared) {
			t.Error("a gateway has the shared key")
		}
	}
	refusedEverywhere(t, c, killed)
	killEverywhere(t, c, c.Nodes[2], "at-the-member", live)
}

func gatewayKey(conn net.Conn) []byte {
	return conn.(*tls.Conn).ConnectionState().PeerCertificates[0].RawSubjectPublicKeyInfo
}

// The release learns what a member can do from flags, which this tree must therefore still send.
func TestReleaseTakesThisTreeForACurrentMember(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Programs: []string{r.program(t), harness.Binary(t)}})
		old := c.Nodes[0]
		old.CreateSession(t, subject, time.Hour)

		awaitRecord(t, old.Agent, c.Nodes[1].Agent)
		old.MustCurfew(t, "kill", "--all", "--spare-processes", "--dry-run")
		old.MustCurfew(t, "lock", "--subject", subject, "--reason", "has left", "--wait", harness.Timeout.String())
	})
}
