// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// Kinds of faults. A step has at most one of the surroundings, and one of a process.
const (
	partition = "partition"
	fullDisk  = "full disk"
	outage    = "provider outage"

	stopProxy  = "SIGSTOP of a proxy"
	hangProxy  = "SIGSTOP of a proxy until it is replaced"
	crashProxy = "kill -9 of a proxy"
	crashAgent = "kill -9 of an agent"
	crashOld   = "kill -9 of an old proxy"
)

// Kinds of actions.
const (
	signIn  = "sign-in"
	kill    = "kill"
	lock    = "lock"
	reload  = "reload"
	renewal = "renewal"
	upgrade = "upgrade"

	killInUpgrade = "kill during an upgrade"
	lockInUpgrade = "lock during an upgrade"
)

// move is a fault or an action. If the node of an action takes no commands, the next one stands in.
type move struct {
	kind   string
	node   int
	choice int // chooses among users and selectors
}

// step has faults, and the actions while they last. A deadline passes in each step, too.
type step struct{ faults, actions []move }

func (s step) String() string {
	var parts []string
	for _, m := range slices.Concat(s.faults, s.actions) {
		parts = append(parts, m.kind)
	}
	return strings.Join(parts, ", ")
}

// schedule makes the steps of a run from its seed alone.
type schedule struct {
	random *rand.Rand
	elder  int // the node whose processes stay
	rounds int
}

func newSchedule(seed uint64) *schedule {
	random := rand.New(rand.NewPCG(seed, 0))
	return &schedule{random: random, elder: random.IntN(nodeCount)}
}

// nextRound returns steps that have each kind of fault, and one step without a fault that has each kind of action.
// Only later rounds have hangProxy, which takes ten seconds.
func (s *schedule) nextRound() []step {
	surroundings := []string{partition, fullDisk, outage}
	processes := []string{stopProxy, crashProxy, crashAgent, crashOld}
	actions := []string{signIn, kill, lock, reload, renewal, upgrade, killInUpgrade, lockInUpgrade}
	if s.rounds++; s.rounds%3 == 0 {
		processes = append(processes, hangProxy)
	}
	steps := make([]step, 7)
	steps[0].actions = s.moves(actions)
	faulty := steps[1:]
	for _, kinds := range [][]string{surroundings, processes} {
		places := s.random.Perm(len(faulty))
		for i, m := range s.moves(kinds) {
			faulty[places[i]].faults = append(faulty[places[i]].faults, m)
		}
	}
	for i := range faulty {
		faulty[i].actions = append(s.moves([]string{kill}), s.moves(actions)[:2]...)
	}
	s.random.Shuffle(len(steps), reflect.Swapper(steps))
	return steps
}

// moves returns a move of each kind, in a random order.
func (s *schedule) moves(kinds []string) (moves []move) {
	for _, i := range s.random.Perm(len(kinds)) {
		m := move{kinds[i], s.random.IntN(nodeCount), s.random.IntN(1 << 20)}
		if replacesProcess(m.kind) {
			m.node = (s.elder + 1 + s.random.IntN(nodeCount-1)) % nodeCount
		}
		moves = append(moves, m)
	}
	return moves
}

func replacesProcess(kind string) bool {
	return slices.Contains([]string{hangProxy, crashProxy, crashAgent, crashOld, upgrade, killInUpgrade, lockInUpgrade}, kind)
}

func TestOneRoundHasEachKindAndDependsOnlyOnTheSeed(t *testing.T) {
	kinds := []string{partition, fullDisk, outage, stopProxy, crashProxy, crashAgent, crashOld,
		signIn, kill, lock, reload, renewal, upgrade, killInUpgrade, lockInUpgrade}
	for seed := range uint64(50) {
		round := newSchedule(seed).nextRound()
		if !reflect.DeepEqual(round, newSchedule(seed).nextRound()) {
			t.Errorf("seed %d gives two schedules", seed)
		}
		for _, kind := range kinds {
			if !slices.ContainsFunc(round, func(s step) bool {
				return slices.ContainsFunc(slices.Concat(s.faults, s.actions), func(m move) bool { return m.kind == kind })
			}) {
				t.Errorf("seed %d has no %s: %v", seed, kind, round)
			}
		}
	}
}
