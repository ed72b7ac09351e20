// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connectors

import (
	"reflect"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestStatusSaysWhetherAConnectorNeedsAToken(t *testing.T) {
	t.Parallel()
	const upstream = "127.0.0.1:1"
	m := newSite(t, service("echo", upstream))
	running := m.connect("web17", allowing(upstream), "--label", "env=prod")

	for dir, want := range map[string]map[string]any{
		t.TempDir(): {"joined": false},
		running.Dir: {"joined": true, "name": "web17", "labels": map[string]any{"env": "prod"}},
	} {
		got := harness.Decode[map[string]any](t, m.MustCurfew(t, "connector", "status", "--state", dir, "-o", "json"))
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	m.WaitOutput(t, "joined as web17 env=prod", "connector", "status", "--state", running.Dir)
}
