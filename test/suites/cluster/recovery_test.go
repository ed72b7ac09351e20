// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func shell(t *testing.T, command string) {
	t.Helper()
	if out, err := exec.Command("sh", "-c", command).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
}

// hinted returns the first group of a regular expression in the hint or the verdict of an output.
func hinted(t *testing.T, output, expression string) string {
	t.Helper()
	m := regexp.MustCompile(`(?:hint|error): .*` + expression).FindStringSubmatch(output)
	if m == nil {
		t.Fatalf("no hint like %s in:\n%s", expression, output)
	}
	return m[1]
}

// waitNotReady waits until a node that was launched answers, and returns what curfew nodes says about its refusal.
func (n *node) waitNotReady(t *testing.T) (stderr string) {
	t.Helper()
	harness.Eventually(t, n.Name+" to answer", func() error {
		_, err := n.Control.Nodes(t.Context())
		return err
	})
	res := n.Curfew(t, "nodes")
	if res.Code != 1 || !strings.Contains(res.Stderr, "is refusing all users") {
		t.Fatalf("the node does not wait for others: %+v", res)
	}
	return res.Stderr
}

// occupyClusterPort keeps a stopped node from opening its port for other nodes.
func (n *node) occupyClusterPort(t *testing.T) (release func()) {
	t.Helper()
	var socket io.Closer
	if err := n.Host.Do(func() (err error) { socket, err = net.ListenPacket("udp", n.Addr+":7946"); return err }); err != nil {
		t.Fatal(err)
	}
	release = func() { _ = socket.Close() }
	t.Cleanup(release)
	return release
}

// editConfig replaces a text in the configuration of a node.
func (n *node) editConfig(t *testing.T, old, now string) {
	t.Helper()
	body, err := os.ReadFile(n.ConfigPath())
	if err == nil {
		err = os.WriteFile(n.ConfigPath(), []byte(strings.ReplaceAll(string(body), old, now)), 0o600)
	}
	kit.Check(t, err)
}

// One of two nodes is lost for good, and the other one restarts. Each way in its hint works.
func TestHintsWhenOneOfTwoNodesIsLost(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	survivor, lost := r.nodes[0], r.nodes[1]
	_, creds := survivor.CreateSession(t, "alice", time.Hour)
	survivor.stop(t, lost)
	lost.Kill(t)
	survivor.Launch(t)
	advice := survivor.waitNotReady(t)

	setting := hinted(t, advice, `set cluster: \{(.*)\} and restart`)
	survivor.editConfig(t, "cluster: {", "cluster: {"+setting+", ")
	survivor.Stop(t)
	survivor.Run(t)
	_ = survivor.mustOpen(t, creds, 0).conn.Close()

	survivor.editConfig(t, setting+", ", "")
	survivor.Stop(t)
	survivor.Launch(t)
	command := hinted(t, survivor.waitNotReady(t), `curfew (cluster remove \S+)`)
	survivor.MustCurfew(t, strings.Fields(command)...)
	survivor.WaitReady(t) // without another restart
	_ = survivor.mustOpen(t, creds, 0).conn.Close()
	survivor.CreateSession(t, "bob", time.Hour)
	survivor.confirmStopped(t, "bob", lost)
	survivor.kills(t, "alice", survivor)
}

// The only authority is lost for good. The hints lead from a kill that exits with 3 to one that exits with 0.
func TestHintsWhenTheOnlyAuthorityIsLost(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3, Cluster: ", start_alone: true"}) // so orders wait for a stopped node
	lost, heir, other := r.nodes[0], r.nodes[1], r.nodes[2]
	heir.CreateSession(t, "alice", time.Hour)
	_, creds := heir.CreateSession(t, "bob", time.Hour)
	lost.stop(t, heir, other)
	command := hinted(t, heir.killNames(t, lost, "--subject", "alice").Stderr, `curfew (cluster remove) NODE`)
	res := heir.Curfew(t, append(strings.Fields(command), lost.Name)...)
	command = hinted(t, res.Stderr, "run `curfew (.*)` on one node, then restart every other node with --join")
	heir.MustCurfew(t, append(strings.Fields(command), "--yes")...)
	other.Stop(t)
	other.Args = []string{"--join", strings.TrimSpace(heir.MustCurfew(t, "cluster", "token").Stdout)}
	other.Run(t)
	r.waitJoined(t, heir, other)
	_, fresh := heir.CreateSession(t, "carol", time.Hour)
	creds.CA = fresh.CA // the root is new
	_ = other.mustOpen(t, creds, 0).conn.Close()
	heir.confirmStopped(t, "carol", lost)
	other.kills(t, "bob", heir, other)
}

// confirmStopped follows the hint of a kill that fails because a removed node may still be serving.
func (n *node) confirmStopped(t *testing.T, subject string, removed *node) {
	t.Helper()
	res := n.Curfew(t, "kill", "--subject", subject, patiently)
	command := hinted(t, res.Stderr, `curfew (cluster confirm-stopped) NODE`)
	n.MustCurfew(t, append(strings.Fields(command), removed.Name)...)
}

// Files of another owner, as after a restore, cost neither the identity of the node nor its sessions.
func TestHintForStateOfTheWrongOwner(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 1})
	n := r.nodes[0]
	_, creds := n.CreateSession(t, "alice", time.Hour)
	id := n.sees(t, n.Name).ID
	n.Stop(t)
	for _, damage := range []string{
		"chown -R root %s", "chown root %s/cluster/identity.json", "chown root %s/cluster/home.json",
		"chown root %s/ended.journal",
		"chown root %[1]s/sessions.db && chmod 644 %[1]s/sessions.db",
	} {
		shell(t, fmt.Sprintf(damage, n.State()))
		n.Launch(t)
		n.WaitExit(t)
		if m := regexp.MustCompile(`(?i)delete it|move the file`).FindString(n.Log()); m != "" {
			t.Errorf("after %s, the agent says %q", damage, m)
		}
		shell(t, hinted(t, n.Log(), `run: (chown .*)`))
	}
	n.Run(t)
	_ = n.mustOpen(t, creds, 0).conn.Close()
	if now := n.sees(t, n.Name).ID; now != id {
		t.Errorf("the node has the ID %s, and had %s", now, id)
	}
}
