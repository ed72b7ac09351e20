// SPDX-License-Identifier: Apache-2.0

package tunnelends

import (
	"testing"
	"testing/synctest"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/internal/session"
)

var errKilled = session.Refuse(session.ReasonConnectionKilled, nil)

func TestOldEndsAreForgotten(t *testing.T) {
	var l Log
	for id := range session.TunnelID(2*generation + 2) {
		l.Note(id, "db", errKilled)
	}
	if l.find(generation) != nil || l.find(generation+1) == nil {
		t.Errorf("the log has %d and %d ends", len(l.recent), len(l.older))
	}
}

func TestOnePersonAsksOtherNodesOnlySoOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var here, there Log
		there.Note(7, "db", errKilled)

		var cluster fanouttest.Cluster
		f := cluster.Add("here", "here")
		there.AnswerMembers(cluster.Add("there", "there"))
		learns := func(subject string) bool {
			request := api.TunnelEndRequest{Tunnel: 7, AllNodes: true}
			return here.Explain(t.Context(), f, session.Identity{Subject: subject}, request) != nil
		}

		for i := range asksPerSecond + 1 {
			if got := learns("alice"); got != (i < asksPerSecond) {
				t.Errorf("question %d has an answer: %t", i, got)
			}
		}
		if !learns("bob") {
			t.Error("alice has used up bob's questions")
		}
	})
}
