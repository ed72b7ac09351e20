// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/internal/members/fanout"
	"github.com/curfew-proxy/curfew/agent/internal/members/roster"
)

func TestANewQuestionNeedsNoChangeOfTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 3)
		greet := fanout.Question[string, string]{Topic: "greeting", Timeout: time.Second}
		for _, n := range r.nodes {
			f := n.ByID().Fanout
			greet.Handle(f, func(_ context.Context, from roster.ID, word string) (string, error) {
				return fmt.Sprintf("%s %s, from %s", word, f.Members.NameOf(from), f.Members.Self().Name), nil
			})
			r.wait("the members", func() bool { return len(f.Members.Reachable()) == 2 })
		}
		synctest.Wait()

		var got []string
		f := r.nodes[1].ByID().Fanout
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

func TestReleasedMethodsReachTheHandlersInConfig(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		says := func(text string) Answerer {
			return func(_ context.Context, question []byte) ([]byte, error) { return append(question, text...), nil }
		}
		r := newRig(t, 3, func(c *Config) {
			if c.Name != "node1" {
				return
			}
			c.Topics = map[Topic]Answerer{"news": says("news")}
			c.Order = says("order")
			c.Audit = says("audit")
			c.Connections = func(query []byte) ([]byte, error) { return says("connections")(t.Context(), query) }
		})
		n := r.nodes[0]
		r.wait("the members", func() bool { return n.engine.Majority().Reachable == 3 })

		var got []string
		all := func(string) bool { return true }
		use := func(node string, answer []byte) error {
			got = append(got, node+string(answer))
			return nil
		}
		check := func(silent, outdated []string) {
			if len(silent) > 0 || !slices.Equal(outdated, []string{"node2"}) {
				t.Errorf("silent: %v, outdated: %v", silent, outdated)
			}
		}
		check(n.AskTopic(t.Context(), "news", []byte(":"), all, use))
		check(n.AskAboutOrder(t.Context(), []byte(":"), all, use))
		check(n.AskAudit(t.Context(), []byte(":"), all, use))
		check(n.AskConnections(t.Context(), []byte(":"), use))

		if want := []string{"node1:news", "node1:order", "node1:audit", "node1:connections"}; !slices.Equal(got, want) {
			t.Errorf("the answers are %q, want %q", got, want)
		}
	})
}
