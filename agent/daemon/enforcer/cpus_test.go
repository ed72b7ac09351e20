// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
)

func TestUsableCPUsFollowTheLimitsAbove(t *testing.T) {
	for _, c := range []struct {
		slice, unit string
		want        int
	}{
		{"max 100000\n", "max 100000\n", 8},
		{"max 100000\n", "250000 100000\n", 2},
		{"150000 50000\n", "600000 100000\n", 3},
		{"max 100000\n", "20000 100000\n", 1},
		{"6400000 100000\n", "", 8},
	} {
		slice := t.TempDir()
		gated := filepath.Join(slice, "unit", "curfew-a") // without a limit of its own
		if err := os.MkdirAll(gated, 0o700); err != nil {
			t.Fatal(err)
		}
		for dir, limit := range map[string]string{slice: c.slice, filepath.Dir(gated): c.unit} {
			if err := os.WriteFile(filepath.Join(dir, "cpu.max"), []byte(limit), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := usableCPUs(gated, 8); got != c.want {
			t.Errorf("limits %q and %q leave %d of 8 CPUs, want %d", c.slice, c.unit, got, c.want)
		}
	}
	if got := usableCPUs("", 8); got != 8 {
		t.Errorf("%d of 8 CPUs without a cgroup", got)
	}
}

func TestProxyProcessGetsTwoProcessorsForEachCPU(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	s, l := &Supervisor{}, launch{settings: Settings{Env: []string{"TZ=UTC"}}}
	if env := s.command(nil, nil, l).Env; !slices.Equal(env, []string{"TZ=UTC", "GOMAXPROCS=2"}) {
		t.Errorf("environment %q", env)
	}
}
