// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Two of five hosts return after a power cut. Each step that the hint names makes h4 serve.
func TestHintsLeadOutOfAPowerCut(t *testing.T) {
	removeLostAt := func(host int) func(*fleet) {
		return func(f *fleet) {
			for _, lost := range f.hosts[:3] {
				f.must(f.hosts[host].Change(f.t.Context(), api.ClusterChange{Remove: lost.name}, api.Caller{}))
			}
		}
	}
	for _, c := range []struct {
		promoted, hint string
		follow         func(*fleet)
	}{
		{"h2", "start them", func(f *fleet) { f.start(f.hosts[2]) }},
		{"h4", "permanently lost, run: curfew cluster remove", removeLostAt(3)},
		{"h5", "h5 and run this on that node: curfew cluster remove", removeLostAt(4)},
		{"h2", "curfew cluster reset", func(f *fleet) {
			f.must(f.hosts[3].Change(f.t.Context(), api.ClusterChange{Reset: true}, api.Caller{}))
		}},
		{"h2", "start_alone", func(f *fleet) {
			f.hosts[3].crash()
			f.hosts[3].alone = true
			f.start(f.hosts[3])
		}},
	} {
		t.Run(c.hint, func(t *testing.T) {
			inFleet(t, 5, func(f *fleet) {
				f.must(f.hosts[0].Change(f.t.Context(), api.ClusterChange{Promote: c.promoted}, api.Caller{}))
				f.settle()
				for _, h := range f.hosts {
					h.crash()
				}
				f.start(f.hosts[3:]...)
				time.Sleep(10 * time.Second)

				want := "1 of these nodes: h1 (authority node), h2, h3"
				want = strings.Replace(want, c.promoted, c.promoted+" (authority node)", 1)
				p := f.hosts[3].Nodes().CatchingUp
				if p == nil || !strings.HasSuffix(p.Text, want) || !strings.Contains(p.Hint, c.hint) {
					f.t.Fatalf("the problem is %#v", p)
				}
				if c.promoted == "h2" && strings.Contains(p.Hint, "cluster remove") {
					f.t.Errorf("no authority runs, but the hint is: %s", p.Hint)
				}

				c.follow(f)
				f.wait("h4 serves", f.hosts[3].serves)
			})
		})
	}
}
