// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakemesh"
)

// Of two processes with one key, the later one is refused and told so. A restart is no duplicate.
func TestSecondProcessWithAKeyIsRefused(t *testing.T) {
	ca := newAuthority(t)
	a, key := start(t, ca.member(t, "a", time.Hour)), ca.member(t, "b", time.Hour)
	var told [3]atomic.Bool
	run := func(i int) *node {
		return start(t, key, func(c *Config) { c.Observer = duplicates{byA: &told[i]} })
	}
	before := run(0)
	exchange(t, before, a, "before the restart")
	before.stop()
	original := run(1)
	exchange(t, original, a, "after the restart")
	clone := run(2)
	kit.Eventually(t, "the clone to be refused", func() bool {
		for _, n := range []*node{clone, original} {
			if err := n.Send(a.at(), KindApplication, []byte("both run")); err != nil {
				t.Fatal(err)
			}
		}
		return told[2].Load()
	})
	exchange(t, original, a, "the original goes on")
	if told[0].Load() || told[1].Load() || a.counts.Of(EventDuplicate) == 0 {
		t.Errorf("the original was refused, or the clone was not counted: %d", a.counts.Of(EventDuplicate))
	}
}

// duplicates notes whether the node "a" has refused this one as a duplicate.
type duplicates struct {
	fakemesh.Observer
	byA *atomic.Bool
}

func (d duplicates) Duplicate(by string) { d.byA.Store(by == "a") }
