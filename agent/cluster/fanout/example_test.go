// SPDX-License-Identifier: Apache-2.0

package fanout_test

import (
	"context"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

// A package declares its question once, and registers the handler on each node.
func ExampleQuestion() {
	askForFiles := fanout.Question[string, int]{Topic: "count-files", Timeout: time.Second}
	countFiles := func(_ context.Context, _ roster.ID, dir string) (int, error) { return 7, nil }

	var cluster fanouttest.Cluster // the agent has its Fanout from package cluster
	here := cluster.Add("a1", "gw1")
	askForFiles.Handle(here, countFiles)
	askForFiles.Handle(cluster.Add("b2", "gw2"), countFiles)
	cluster.Add("c3", "gw3") // an earlier release has no handler

	for reply := range askForFiles.Ask(context.Background(), here, here.Members.All(), "/tmp") {
		switch {
		case reply.TooOld():
			fmt.Println(reply.Name, "is too old")
		case reply.Err != nil:
			fmt.Println(reply.Name, "has not answered")
		default:
			fmt.Println(reply.Name, "has", reply.Answer)
		}
	}
	// Unordered output:
	// gw1 has 7
	// gw2 has 7
	// gw3 is too old
}
