// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
)

// mustBeReady checks that /readyz and the status agree on whether a node with suspended services is ready.
func (n *node) mustBeReady(t *testing.T, want bool) {
	t.Helper()
	conn := kit.Must(n.Host.Dial("", n.Gateway, harness.Timeout))(t)
	defer conn.Close()
	kit.Must(io.WriteString(conn, "GET /readyz HTTP/1.0\r\n\r\n"))(t)
	resp := kit.Must(http.ReadResponse(bufio.NewReader(conn), nil))(t)
	defer resp.Body.Close()

	wantStatus, wantText := http.StatusServiceUnavailable, "no majority\n"
	if want {
		wantStatus, wantText = http.StatusOK, "ready\n"
	}
	if text := string(kit.Must(io.ReadAll(resp.Body))(t)); resp.StatusCode != wantStatus || text != wantText {
		t.Errorf("/readyz responds with %d %q, want %d %q", resp.StatusCode, text, wantStatus, wantText)
	}
	if status := kit.Must(n.Control.Status(t.Context()))(t); status.Ready != want {
		t.Errorf("the status has Ready = %v, want %v", status.Ready, want)
	}
}

func TestLastRunningNodeOfThreeKeepsOnlyEmergencyAccess(t *testing.T) {
	t.Parallel()
	issuer := harness.NewIssuer(t)
	r := newRig(t, harness.ClusterConfig{Nodes: 3, Cluster: ", strict_after: 2s", Extra: issuer.YAML(),
		Services: "  - {name: emergency, upstream: '127.0.0.1:1', allow: 'true', partition: available, local: true}\n" +
			"  - {name: ssh, protocol: ssh, upstream: '127.0.0.1:1', allow: 'true', partition: available}\n"})
	last, second, first := r.nodes[0], r.nodes[1], r.nodes[2]
	_, alice := last.CreateSession(t, "alice", time.Hour)
	held := last.mustOpen(t, alice, 0)

	// The first stop is harmless.
	if res := first.MustCurfew(t, "drain"); res.Stderr != "" {
		t.Errorf("a drain in a healthy cluster warns: %s", res.Stderr)
	}
	first.stop(t, second, last)
	if strings.Contains(first.Log(), "without a majority") {
		t.Errorf("the first shutdown warns:\n%s", first.Log())
	}

	warning := "strict services will stop on " + last.Name
	if res := second.MustCurfew(t, "drain"); !strings.Contains(res.Stderr, warning) ||
		!strings.Contains(res.Stderr, "start or remove "+first.Name) {
		t.Errorf("the second drain doesn't warn: %+v", res)
	}
	second.stop(t, last)
	second.WaitLog(t, warning)

	held.mustEnd(t)
	last.awaitSuspended(t, "echo")
	last.mustBeReady(t, false)
	last.Upgrade(t) // it suspends nothing more

	// The emergency service gets as far as its upstream, which doesn't exist.
	laptop := last.NewLaptop(t)
	if res := last.onItsHost(t, func() harness.Result {
		return laptop.TryToken(t, last.Gateway, issuer.Token(t, "deploy", nil))
	}); res.Code != 0 {
		t.Fatalf("the sign-in: %+v", res)
	}
	res := last.onItsHost(t, func() harness.Result { return laptop.Curfew(t, "connect", "--stdio", "emergency."+last.Name) })
	if !strings.Contains(res.Stderr, "the upstream for emergency") {
		t.Errorf("the emergency service: %+v", res)
	}

	second.Run(t)
	last.WaitReady(t)
	last.mustOpen(t, alice, 0)
}

func TestCutOffNodeLeavesTheLoadBalancer(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3, Cluster: ", strict_after: 2s"})
	lost := r.nodes[2]

	kit.Check(t, netfault.Cut(r.Net, 2))
	lost.awaitSuspended(t, "echo")
	lost.mustBeReady(t, false)
	r.nodes[0].mustBeReady(t, true)

	kit.Check(t, netfault.Mend(r.Net, 2))
	lost.WaitReady(t)
}

func TestNoStopWarningWithoutStrictServices(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3, Service: harness.ServesWhileCutOff})
	r.nodes[2].stop(t, r.nodes[1])

	if res := r.nodes[1].MustCurfew(t, "drain"); res.Stderr != "" {
		t.Errorf("the drain warns: %s", res.Stderr)
	}
}
