// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// With only approved algorithms, two nodes join, relay, upgrade and kill.
func TestKillUnderFIPSOnly(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2, Wrapper: func(int) []string { return []string{"env", kit.FIPSOnly} }})
	first, second := r.nodes[0], r.nodes[1]
	_, creds := first.CreateSession(t, "alice", time.Hour)
	streams := r.openAll(t, creds, 5*time.Millisecond)

	second.MustCurfew(t, "upgrade")
	r.waitJoined(t)
	streams = append(streams, second.mustOpen(t, creds, 5*time.Millisecond))

	// The proxy process gets an environment of its own, also at an upgrade. In FIPS mode it refuses X25519 alone.
	unapproved := creds.TLS(t, "")
	unapproved.CurvePreferences = []tls.CurveID{tls.X25519}
	for _, n := range r.nodes {
		tcp := kit.Must(n.Host.Dial("", n.ServiceAddr(), harness.Timeout))(t)
		defer tcp.Close()
		if tls.Client(tcp, unapproved).HandshakeContext(t.Context()) == nil {
			t.Errorf("the proxy process of %s is not in FIPS mode", n.Name)
		}
	}

	k, res := first.KillJSON(t, "--subject", "alice", patiently)
	if res.Code != 0 || len(k.Nodes) != 2 {
		t.Fatalf("kill: status %d, %+v\n%s", res.Code, k.Nodes, res.Stderr)
	}
	for _, s := range streams {
		s.mustEnd(t)
	}
	r.refused(t, creds)

	for _, n := range r.nodes {
		if strings.Contains(n.Log(), "panic") {
			t.Errorf("%s has crashed:\n%s", n.Name, n.Log())
		}
	}
}
