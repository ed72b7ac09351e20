// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
)

// SCIM tells from the list whether any statement is recent.
func TestTheNewestStatementIsAlwaysListed(t *testing.T) {
	now := time.Now()
	all := answers{}
	const nodes = api.MaxListed/maxRunning + 1
	for i := range nodes {
		var a answer
		for range maxRunning {
			a.add(api.RunningStatement{Since: now.Add(-2 * time.Hour)})
		}
		if i == nodes-1 {
			a.add(api.RunningStatement{Since: now})
		}
		all[roster.ID(fmt.Sprint("node", i))] = a
	}

	r := run{Executor: newTest(Config{})}
	r.addAnswers(all)
	if list := r.result.Running; len(list) != api.MaxListed || !list[0].Since.Equal(now) {
		t.Errorf("the list has %d statements, and begins with %+v", len(list), list[0])
	}
}

func TestAnOrderWarnsOfTheDatabasesOfASilentNode(t *testing.T) {
	r := run{Executor: newTest(Config{
		Agent:   &fakeAgent{databases: []roster.ID{"db", "stopped"}},
		Members: stoppedMember("stopped", nil),
	})}
	r.result.Verified = true
	for _, name := range []string{"db", "web", "stopped"} {
		r.result.Nodes = append(r.result.Nodes, api.KilledNode{ID: name, Name: name, State: api.KillPassed})
	}

	all := answers{}
	r.answerForStopped(question{}, all)
	r.addAnswers(all)

	v := api.Judge(api.KillRequest{}, r.result)
	if !v.Over || len(v.Problems) != 1 || v.Problems[0].Kind != api.ProblemStatementsUnseen || v.Problems[0].Node != "db" {
		t.Errorf("the verdict is %+v", v)
	}
}

type wallClock struct{ session.Clock }

func (wallClock) Wall() time.Time       { return time.Now() }
func (wallClock) Boot() session.Instant { return 1 }

// A removed node may be stolen, so it must not make everybody's orders fail.
func TestStatementsThatANodeCannotPublishCountForEverybodyUntilItsRemoval(t *testing.T) {
	var running []api.RunningStatement
	for range maxLeftovers + 3 {
		running = append(running, api.RunningStatement{Until: time.Now().Add(time.Hour)})
	}
	published := map[string][]byte{"db": encodeLeftovers(running, nil)}
	x := newTest(Config{Clock: wallClock{}, Table: new(session.Table), Members: stoppedMember("db", published["db"])})
	q := question{Request: api.KillRequest{Connection: 7}}

	stopped := answers{}
	x.answerForStopped(q, stopped)
	removed := x.answersOfRemoved(published, func(node string) leftoverFilter { return x.leftoversOf(q, node) })
	if stopped["db"].MayRun != 3 || len(removed) != 0 {
		t.Errorf("stopped: %+v, removed: %+v", stopped, removed)
	}
}

func TestANodeDoesNotHideTheStatementsOfAStoppedNamesake(t *testing.T) {
	table, err := session.NewTable(session.TableConfig{Clock: wallClock{}})
	if err != nil {
		t.Fatal(err)
	}
	left := []api.RunningStatement{{Connection: 7, Until: time.Now().Add(time.Hour)}}
	r := run{Executor: newTest(Config{Fanout: fanout.Alone("new", "db"), Table: table, Clock: wallClock{},
		Members: stoppedMember("db", encodeLeftovers(left, nil))})}
	r.Params.Connection = 7

	all := answers{}
	for range 2 { // an order can ask twice
		r.stopStatements(t.Context(), all)
		if got := all["db"].MayRun; got != 1 {
			t.Fatalf("%d statements may run", got)
		}
	}
}

func TestSilenceDoesNotEraseAnEarlierAnswer(t *testing.T) {
	db := roster.Member{ID: "1", Name: "db"}
	var first answer
	first.add(api.RunningStatement{Connection: 7})

	all := answers{}
	all.put(db, first)
	all.put(db, answer{silent: true})

	r := run{Executor: newTest(Config{})}
	r.result.Nodes = []api.KilledNode{{ID: "1", Name: "db", State: api.KillAcknowledged, Verified: true}}
	r.addAnswers(all)
	if len(r.result.Running) != 1 || !api.Judge(r.Params, r.result).Failed() {
		t.Errorf("the result is %+v", r.result)
	}
}

// Both members have stored the kill. Neither may stand in for the other.
func TestKillHearsEachMemberAboutStatements(t *testing.T) {
	var cluster fanouttest.Cluster
	r := run{Executor: newTest(Config{Fanout: cluster.Add("0", "gw"), Clock: wallClock{}})}
	r.result.Verified = true

	for _, id := range []roster.ID{"1", "2"} {
		askAboutOrder.Handle(cluster.Add(id, "db"), func(context.Context, roster.ID, question) (answer, error) {
			return answer{}, nil
		})
		node := api.KilledNode{ID: string(id), Name: "db", State: api.KillAcknowledged, Verified: true}
		r.result.Nodes = append(r.result.Nodes, node)
	}
	cluster.SetError("2", errors.New("no route"))

	all := answers{}
	r.stopStatements(t.Context(), all)
	r.addAnswers(all)
	if v := api.Judge(r.Params, r.result); v.Over || len(v.Problems) != 1 || v.Problems[0].NodeID != "2" {
		t.Errorf("the verdict is %+v", v)
	}
}

// The member has stopped during the question, and the order passes it over.
func TestASilentMemberStillHasItsPublishedStatements(t *testing.T) {
	db := roster.Member{ID: "1", Name: "db"}
	published := answer{silent: true}
	published.add(api.RunningStatement{Connection: 7})

	all := answers{}
	all.put(db, answer{Used: []string{"ssh"}})
	all.put(db, published)

	r := run{Executor: newTest(Config{})}
	r.result = api.KillResult{Verified: true, Nodes: []api.KilledNode{inState(db, api.KillPassed)}}
	r.addAnswers(all)
	if v := api.Judge(r.Params, r.result); !v.Has(api.ProblemStatementMayRun) || len(all["1"].Used) != 1 {
		t.Errorf("the verdict is %+v, and the answer %+v", v, all["1"])
	}
}
