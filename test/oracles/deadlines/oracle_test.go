// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package deadlines holds a cluster against a model of when each connection must end. It plays work, pauses, extensions,
// reloads, grants, an engine's answers and the troubles of hosts. No connection may outlast its moment, and none may end
// sooner.
//
// The same steps run in simulated time (simsite_test.go) and with real agents (realsite_test.go). The other files test
// single ends with real programs.
package deadlines

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// eachSeed runs some episodes, and more while -duration lasts.
func eachSeed(t *testing.T, least uint64, episode func(t *testing.T, seed uint64) tally) {
	var all tally
	next := harness.Seed()
	until := time.Now().Add(harness.Duration())

	for ; !t.Failed() && (next < harness.Seed()+least || time.Now().Before(until)); next++ {
		t.Run(fmt.Sprint("seed ", next), func(t *testing.T) { all.add(episode(t, next)) })
	}
	t.Logf("%d episodes; steps: %v; ends: %v", next-harness.Seed(), all.steps, all.ends)
}

func simulate(t *testing.T, steps []step, seed uint64) (result tally) {
	socket := unusedSocket(t)
	synctest.Test(t, func(t *testing.T) { result = play(t, startSimulation(t, seed, socket), simulated, steps) })
	return result
}

func TestSimulation(t *testing.T) {
	t.Run("story", func(t *testing.T) { simulate(t, story, 0) })
	eachSeed(t, 3, func(t *testing.T, seed uint64) tally { return simulate(t, randomSteps(seed, 120), seed) })
}

func TestRealAgents(t *testing.T) {
	t.Parallel()
	times := inRealTime
	steps := story
	if !harness.TestsThisTree() { // it gets no opa.revalidate, so it has a minute for an engine's new answer
		times.every = time.Minute
		times.grace = time.Hour
		steps = slices.Insert(slices.Clone(story), len(story)-2, step{action: wait, amount: 45})
	}
	if harness.Duration() == 0 {
		play(t, startRealSite(t), times, steps)
		return
	}

	eachSeed(t, 1, func(t *testing.T, seed uint64) tally {
		return play(t, startRealSite(t), times, randomSteps(seed, 60))
	})
}

// story is the short run. The first user works all the time, the second pauses, and the third extends. Meanwhile, a
// host is away for longer than the idle timeout.
var story = []step{
	{action: connect, service: plain}, {action: work},
	{action: connect, service: timed, user: 2, host: 1},
	{action: connect, service: onCall, host: 1},
	{action: connect, service: plain, user: 1, host: 1},
	{action: give, amount: 12}, {action: connect, service: granted, host: 1},
	{action: give, amount: 60, host: 2}, {action: revoke},
	{action: wait, amount: 3},
	{action: cutOff, host: 2},
	{action: reloadRule, service: timed, how: int(untilATime), amount: 9},
	{action: reloadRule, service: timed, how: int(youngSessions), amount: 16},
	{action: extend, user: 2},
	{action: answer, how: int(no)},
	{action: wait, amount: 23},
	{action: bringBack},
	{action: wait, amount: 4},
}
