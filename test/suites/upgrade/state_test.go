// SPDX-License-Identifier: Apache-2.0

//go:build linux

package upgrade

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestStateCarriesOver(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	alice, enforcer := mustUser(t, n, "alice"), n.EnforcerPID()
	n.LockInAdvance(t, "--subject", "mallory", "--reason", "test")
	kill(t, n, mustUser(t, n, "bob"))
	n.MustCurfew(t, "drain")
	events, ctx := make(chan api.Event, 1000), t.Context()
	go func() {
		defer close(events)
		_ = n.Control.Events(ctx, 0, true, func(e api.Event) error { events <- e; return nil }) // events ends early
	}()
	last := (<-events).Seq
	twice(t, n)

	if _, err := newUser(ctx, n, "mallory", time.Hour, 0); !strings.Contains(fmt.Sprint(err), "a lock applies") {
		t.Errorf("the lock is lost: %v", err)
	}
	if s := status(t, n); s.Drain == nil || s.Sessions != 1 {
		t.Errorf("status: %+v", s)
	}
	kill(t, n, alice)
	for e := range events {
		if last++; e.Seq != last {
			t.Fatalf("event %d, want %d", e.Seq, last)
		}
		if e.Type == api.EventSessionEnded && e.Session == alice.id {
			last = 0
			break
		}
	}
	if last != 0 {
		t.Error("the stream of events has ended")
	}
	n.MustCurfew(t, "audit", "verify")
	if out := n.MustCurfew(t, "audit").Stdout; strings.Count(out, "upgraded from version") != 2 {
		t.Errorf("audit: %s", out)
	}
	if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", enforcer)); string(name) != "curfew\n" {
		t.Errorf("the process is called %q", name)
	}
	n.Stop(t)
	n.Run(t) // the session file is whole
	if out := n.MustCurfew(t, "sessions", "--all").Stdout; strings.Count(out, "killed") != 2 {
		t.Errorf("sessions: %s", out)
	}
}

func TestUpgradeAppliesSettings(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	conn := r.open(t, "TLS 1.3", n, mustUser(t, n, "alice"))
	c := r.config
	c.Extra = "metrics: 0.0.0.0:7190\nmetrics_public: true\nsessions: {max: 2}\n" +
		"enforcement: userspace\ncluster: {listen: '" + n.Addr + ":7946'}"
	c.Services = strings.Replace(c.Services, fmt.Sprint(streamPort), "7191", 1)
	n.Configure(t, c)
	for range 2 {
		if res := mustUpgrade(t, n); !slices.Equal(res.NeedsRestart, []string{"enforcement", "cluster"}) {
			t.Errorf("%+v", res)
		}
		if _, body, _ := get(t, r.browser(n, 7190, nil), "http://node/metrics"); !strings.Contains(body,
			`curfew_connections{service="stream"} 1`) {
			t.Errorf("metrics: %s", body)
		}
	}
	kit.Check(t, conn.check())
	mustUser(t, n, "bob")
	if _, err := newUser(t.Context(), n, "carol", time.Hour, 0); !strings.Contains(fmt.Sprint(err), "too many") {
		t.Errorf("sessions.max is the old one: %v", err)
	}
	if c, err := r.dial(n, streamPort); !probe.IsEnd(t, err) {
		t.Errorf("the old address is still open (%v)", c.Close())
	}
}

func TestUpgradeWithEnforcementInUserSpace(t *testing.T) {
	t.Parallel()
	r := start(t, options{extra: "enforcement: userspace"})
	n := r.nodes[0]
	alice := mustUser(t, n, "alice")
	stream, ws := r.open(t, "TLS 1.2", n, alice), r.open(t, "websocket", n, alice)
	twice(t, n)
	kit.Check(t, errors.Join(stream.check(), ws.check()))
	if res, _ := n.KillJSON(t, "--subject", "alice"); res.Destroyed != 2 || res.Verified {
		t.Errorf("%+v", res)
	}
	mustEnd(t, stream)
	mustEnd(t, ws)
}

// An upgrade is no restart: the node neither waits for the others, nor forgets that it has lost them.
func TestUpgradeInAPartition(t *testing.T) {
	t.Parallel()
	r := start(t, options{nodes: 3, cluster: ", strict_after: 1m", stream: ", partition: strict"})
	n := r.nodes[2]
	alice := mustUser(t, n, "alice")
	strict, available := r.open(t, "TLS 1.3", n, alice), r.open(t, "websocket", n, alice)

	kit.Check(t, n.Host.Do(func() error { return blockUDP(true) }))
	n.Reconfigure(t, "strict_after: 1m", "strict_after: 1s")

	mustEnd(t, strict)
	mustUpgrade(t, n)
	kit.Check(t, available.check())
	r.open(t, "websocket", n, alice)
	refused := kit.Must(r.stream(n, alice, tls.VersionTLS13))(t)
	kit.Check(t, errors.Join(isOver(refused), refused.Close()))

	if _, run := r.nodes[0].KillJSON(t, "--subject", "alice"); run.Code != 3 {
		t.Errorf("the kill does not report the silent node: %+v", run)
	}
	kit.Check(t, n.Host.Do(func() error { return blockUDP(false) }))
	mustEnd(t, available)
}

// blockUDP cuts this host off from its cluster, or undoes that. Clients still reach it.
func blockUDP(block bool) error {
	rule := netlink.NewRule()
	rule.IPProto, rule.Type, rule.Priority = unix.IPPROTO_UDP, unix.RTN_BLACKHOLE, 100
	if block {
		return netlink.RuleAdd(rule)
	}
	return netlink.RuleDel(rule)
}
