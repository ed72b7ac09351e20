// SPDX-License-Identifier: Apache-2.0

package verdict

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cilium/ebpf/link"

	"github.com/curfew-proxy/curfew/test/internal/harness"
)

func emptyDir(t *testing.T, dir string) {
	files, err := os.ReadDir(dir)
	check(t, err)
	for _, f := range files {
		check(t, os.RemoveAll(filepath.Join(dir, f.Name())))
	}
}

// The old ID of the host stays a stopped member with the same name.
func TestARebuiltHostHidesNothing(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 3, Services: shop})
	s.startDatabase(t)

	s.back.Stop(t)
	emptyDir(t, s.back.State())
	emptyDir(t, filepath.Join(s.back.Dir, "run"))
	s.back.Args = []string{"--join", s.Token(t)}
	s.back.Run(t)
	s.WaitJoined(t, s.Nodes...)
	s.front.MustCurfew(t, "drill")

	s.signIn(t, "alice").beginStatement(t)
	takers := []*harness.Node{s.front, s.back}
	for _, n := range takers {
		for _, order := range []string{"kill", "lock"} {
			res := n.Curfew(t, order, "--subject=alice", "--reason=test")
			if res.Code != 3 || !strings.Contains(res.Stderr, "1 statement may still run on "+s.back.Name+" (") {
				t.Errorf("%s at %s: %+v", order, n.Name, res)
			}
		}
	}

	gate, err := link.LoadPinnedLink(filepath.Join("/sys/fs/bpf/curfew", s.back.Name, "gate_egress"), nil)
	check(t, err)
	check(t, errors.Join(gate.Detach(), gate.Close()))
	for _, n := range takers {
		if res := n.Curfew(t, "drill"); res.Code != 3 || !strings.Contains(res.Stdout, "2 of 4 nodes passed") {
			t.Errorf("the drill at %s: %+v", n.Name, res)
		}
	}
}
