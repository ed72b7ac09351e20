// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// joinAgain restarts a node with a new token. Its state stays.
func (r *rig) joinAgain(t *testing.T, n *node) {
	t.Helper()
	n.Stop(t)
	n.Args = []string{"--join", r.Token(t)}
	n.Run(t)
}

// kills checks that a kill from this node reaches exactly these nodes.
func (n *node) kills(t *testing.T, subject string, nodes ...*node) {
	t.Helper()
	k, res := n.KillJSON(t, "--subject", subject, patiently)
	if res.Code != 0 || len(k.Nodes) != len(nodes) {
		t.Errorf("kill from %s: status %d, want 0 and %d nodes:\n%s%+v", n.Name, res.Code, len(nodes), res.Stderr, k.Nodes)
	}
}

// A removed node ends its connections, refuses users and reports its removal. Kills do not wait for it. It can join again at once.
func TestRemovedNode(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	stay, out := r.nodes[:2], r.nodes[2]
	_, creds := r.nodes[0].CreateSession(t, "alice", time.Hour)
	streams := r.openAll(t, creds, 10*time.Millisecond)
	began := time.Now()
	r.nodes[0].MustCurfew(t, "cluster", "remove", out.Name, patiently)
	for _, n := range stay { // without a delay
		if s := n.sees(t, out.Name).State; s != api.NodeRemoved {
			t.Errorf("%s sees the removed node %s", n.Name, s)
		}
	}
	streams[2].mustEnd(t)
	t.Logf("its connection ended %v after the command", time.Since(began).Round(time.Millisecond))
	if !streams[0].live(t) || !streams[1].live(t) {
		t.Error("the removal ended a connection of another node")
	}
	out.saysRemoved(t)
	stay[1].warnsOfRemoved(t, false)
	if _, err := out.open(t, creds, 0); !probe.IsEnd(t, err) {
		t.Error("the removed node accepts users")
	}
	if res := out.Curfew(t, "sessions", "create", "--subject", "mallory", "--ttl", "1h", "--out", t.TempDir()+"/x"); res.Code == 0 {
		t.Error("the removed node creates a session")
	}
	for _, n := range stay {
		_, _ = n.CreateSession(t, "bob", time.Hour)
		n.kills(t, "bob", stay...)
	}
	out.Stop(t)
	out.Launch(t) // with its old state
	out.saysRemoved(t)
	r.waitJoined(t, stay...)

	r.joinAgain(t, out)
	r.waitJoined(t)
	_ = out.mustOpen(t, creds, 0).conn.Close()
	r.nodes[0].kills(t, "alice", r.nodes...)
}

// saysRemoved waits until the node reports its removal in its log, its status and its list of nodes.
func (n *node) saysRemoved(t *testing.T) {
	t.Helper()
	harness.Eventually(t, "the node to report its removal", func() error {
		for _, command := range []string{"status", "nodes"} {
			if res := n.Curfew(t, command); res.Code != 1 || !strings.Contains(res.Stdout+res.Stderr, "was removed from the cluster by") {
				return fmt.Errorf("curfew %s: %+v", command, res)
			}
		}
		if !strings.Contains(n.Log(), "this node was removed from its cluster") {
			return errors.New("not in its log")
		}
		return nil
	})
}

// With serve_removed a removed node continues to serve.
func TestRemovedNodeMayServe(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2, Cluster: ", serve_removed: true"})
	_, creds := r.nodes[0].CreateSession(t, "alice", time.Hour)
	out := r.nodes[1]
	stream := out.mustOpen(t, creds, 10*time.Millisecond)
	r.nodes[0].MustCurfew(t, "cluster", "remove", out.Name, patiently)
	harness.Eventually(t, "the node to report its removal", func() error {
		for _, command := range []string{"status", "nodes"} {
			if res := out.Curfew(t, command); !strings.Contains(res.Stdout+res.Stderr, "was removed from the cluster by") {
				return fmt.Errorf("curfew %s: %+v", command, res)
			}
		}
		return nil
	})
	_ = out.mustOpen(t, creds, 0).conn.Close()
	if !stream.live(t) {
		t.Error("its connection has ended")
	}

	r.nodes[0].warnsOfRemoved(t, true)
	r.joinAgain(t, out)
	r.nodes[0].warnsOfRemoved(t, false)

	r.waitJoined(t)
	r.nodes[0].MustCurfew(t, "cluster", "reset", "--yes")
	r.nodes[0].warnsOfRemoved(t, true)
	r.joinAgain(t, out)
	r.nodes[0].warnsOfRemoved(t, false)
}

// warnsOfRemoved waits until the status says that a removed node may still serve, or until it does not.
func (n *node) warnsOfRemoved(t *testing.T, want bool) {
	t.Helper()
	harness.Eventually(t, fmt.Sprint("a warning about a removed node: ", want), func() error {
		if res := n.Curfew(t, "status"); res.Stdout == "" || strings.Contains(res.Stdout, "may still be serving") != want {
			return fmt.Errorf("%+v", res)
		}
		return nil
	})
}

// Each node has its own gateway key and a certificate for at most 7 days, so a removed node cannot impersonate the gateway for long.
func TestGatewayCertificates(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	_, creds := r.nodes[0].CreateSession(t, "alice", time.Hour)
	var keys []string
	for _, n := range r.nodes {
		tcp, err := n.Host.Dial("", n.Gateway, harness.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		conn := tls.Client(tcp, creds.TLS(t, n.Addr)) // the session's CA file has the root of the first node
		if err := conn.Handshake(); err != nil {
			t.Fatal(err)
		}
		leaf := conn.ConnectionState().PeerCertificates[0]
		if left := time.Until(leaf.NotAfter); left > 7*24*time.Hour {
			t.Errorf("%s has a certificate for %v", n.Name, left)
		}
		keys = append(keys, string(leaf.RawSubjectPublicKeyInfo))
		_ = conn.Close()
	}
	if keys[0] == keys[1] {
		t.Error("two nodes share a key")
	}
}

// A cluster can remove many nodes. A message with 18 removals is too long for one packet.
func TestManyRemovals(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	token := r.Token(t, "--uses", "18")
	for i := range 18 {
		r.nodes[0].MustCurfew(t, "cluster", "remove", r.enrol(t, token, fmt.Sprint("short", i)), patiently)
		for _, n := range r.nodes {
			if s := n.sees(t, fmt.Sprint("short", i)).State; s != api.NodeRemoved {
				t.Fatalf("removal %d: %s sees the node %q", i, n.Name, s)
			}
		}
	}
	out := r.nodes[2]
	r.nodes[0].MustCurfew(t, "cluster", "remove", out.Name, patiently)
	out.saysRemoved(t)
	r.waitJoined(t, r.nodes[:2]...)
}

// Somebody who has stolen a node can neither let other nodes in nor remove them, before and after the node is removed. The stolen node does
// not come back with its old key.
func TestStolenNode(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	victim, stolen := r.nodes[1], r.nodes[2]
	token, err := pki.ParseToken(r.Token(t, "--uses", "9"))
	if err != nil {
		t.Fatal(err)
	}
	token.Addrs[0] = strings.Replace(token.Addrs[0], r.nodes[0].Addr, stolen.Addr, 1)
	attack := func(when string) {
		t.Helper()
		if res := stolen.Curfew(t, "cluster", "token"); res.Code == 0 {
			t.Errorf("%s, the stolen node makes a token", when)
		}
		if res := stolen.Curfew(t, "cluster", "remove", victim.Name); res.Code == 0 {
			t.Errorf("%s, the stolen node removes another", when)
		}

		id, err := r.join(t, token, "accomplice")
		if err == nil {
			t.Errorf("%s, the stolen node lets %s in", when, id)
		}
	}
	attack("before its removal")
	r.nodes[0].MustCurfew(t, "cluster", "remove", stolen.Name, patiently)
	attack("after its removal")
	stolen.Kill(t)
	stolen.Launch(t) // with its old key
	stolen.saysRemoved(t)
	for _, n := range r.nodes[:2] {
		if s := n.sees(t, stolen.Name).State; s != api.NodeRemoved {
			t.Errorf("%s sees the stolen node %s", n.Name, s)
		}
	}
	r.waitJoined(t, r.nodes[:2]...)
}

// enrol joins a new node, without an agent, and returns its ID.
func (r *rig) enrol(t *testing.T, token, name string) string {
	t.Helper()
	parsed, err := pki.ParseToken(token)
	if err != nil {
		t.Fatal(err)
	}
	id, err := r.join(t, parsed, name)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// join tries until the first refusal, where a real node would try for ever.
func (r *rig) join(t *testing.T, token pki.Token, name string) (id string, err error) {
	t.Helper()

	ctx, stop := context.WithTimeout(t.Context(), harness.Timeout)
	defer stop()

	dir := t.TempDir()
	identity, err := pki.Open(pki.Config{Dir: private(t, dir), Name: name, Hosts: func() []string { return nil }})
	if err != nil {
		t.Fatal(err)
	}
	err = r.Net.Switch.Do(func() error {
		return identity.Join(ctx, token, func(ctx context.Context, addr string, verify func([]*x509.Certificate) error) (io.ReadWriteCloser, error) {
			conn, err := mesh.DialJoin(ctx, addr, verify)

			// All errors of QUIC wrap net.ErrClosed, so probe cannot judge them.
			var failure net.Error
			isTimeout := errors.As(err, &failure) && failure.Timeout()
			if err != nil && !isTimeout {
				stop()
			}
			return conn, err
		}, func(string, string) error { return nil })
	})
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		t.Fatalf("the join of %s hangs: %v", name, err)
	}
	return identity.ID(), err
}

func private(t *testing.T, dir string) string {
	t.Helper()
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Quick removals, joins and restarts lock out no other node.
func TestNobodyElseIsLockedOut(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	_, creds := r.nodes[0].CreateSession(t, "alice", time.Hour)
	flapping := r.nodes[2]
	for round := range 5 {
		r.nodes[0].MustCurfew(t, "cluster", "remove", flapping.sees(t, flapping.Name).ID, patiently)
		r.joinAgain(t, flapping)
		if round == 1 || round == 3 {
			for _, n := range r.nodes {
				n.Stop(t)
				n.Run(t)
			}
		}
	}
	r.waitJoined(t)
	for _, s := range r.openAll(t, creds, 0) {
		_ = s.conn.Close()
	}
	r.nodes[1].kills(t, "alice", r.nodes...)
}
