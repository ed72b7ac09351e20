// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

func TestANewQuestionNeedsNoChangeOfTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 3)
		greet := fanout.Question[string, string]{Topic: "greeting", Timeout: time.Second}
		for _, n := range r.nodes {
			f := n.Fanout()
			greet.Handle(f, func(_ context.Context, from roster.ID, word string) (string, error) {
				return fmt.Sprintf("%s %s, from %s", word, f.Members.NameOf(from), f.Members.Self().Name), nil
			})
			r.wait("the members", func() bool { return len(f.Members.Reachable()) == 2 })
		}
		synctest.Wait()

		var got []string
		f := r.nodes[1].Fanout()
		for reply := range greet.Ask(t.Context(), f, f.Members.All(), "hello") {
			got = append(got, reply.Answer)
		}

		slices.Sort(got)
		want := []string{"hello node1, from node0", "hello node1, from node1", "hello node1, from node2"}
		if !slices.Equal(got, want) {
			t.Errorf("the answers are %q, want %q", got, want)
		}
	})
}
