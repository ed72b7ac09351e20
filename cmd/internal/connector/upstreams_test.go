// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"net"
	"testing"

	"github.com/curfew-proxy/curfew/internal/dialout"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// A stolen member can ask for anything.
func TestACancelReachesOnlyAServerInUse(t *testing.T) {
	allowed, other := peers.StartEcho(t), peers.StartEcho(t)
	_, port, _ := net.SplitHostPort(allowed)
	name := "localhost:" + port
	u := newUpstreams([]string{name})
	for _, step := range []struct {
		upstream, server string
		ok               bool
	}{{other, "", false}, {name, allowed, false}, {name, "", true}, {name, allowed, true}, {name, other, false}} {
		conn, _, err := u.dial(t.Context(), dialout.Request{Upstream: step.upstream, Server: step.server})
		if (err == nil) != step.ok {
			t.Errorf("%+v: %v", step, err)
		}
		if err == nil {
			conn.Close()
		}
	}
}
