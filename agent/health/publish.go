// SPDX-License-Identifier: Apache-2.0

//go:build linux

package health

import (
	"context"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// lookEvery is how often a member looks for a change of its health.
	lookEvery = 5 * time.Second
	// firstLook leaves the parts of a new process the time to start.
	firstLook = time.Second
	// retellEvery limits how often it publishes the same problems in other words, such as with another count. All members
	// write each record to their disks.
	retellEvery = time.Minute
)

// Enforcement returns how a node enforces, with the problems of that alone.
func Enforcement(inKernel, gateOpen bool) api.Health {
	var problems problemList
	switch {
	case !inKernel:
		problems.add("enforcement", "in user space only, so a hung proxy enforces nothing",
			"run `curfew doctor`, fix the problems it reports, and set enforcement: kernel")
		return api.Health{Enforcement: api.EnforcesInUserspace, Layers: []string{"userspace"}, Problems: problems}
	case gateOpen:
		problems.add("enforcement", "the gate isn't working: in a drill, data got through after its session was terminated",
			"restart the agent to reattach the gate, then run: curfew drill")
		return api.Health{Enforcement: api.EnforcesWithoutGate, Layers: []string{"destroy", "sweep", "stack"},
			Problems: problems}
	}
	return api.Health{Enforcement: api.EnforcesInKernel, Layers: []string{"destroy", "sweep", "gate", "stack"}}
}

// Own returns the health of this node, without the problems that are those of the whole cluster.
func (m *Monitor) Own() api.Health {
	serving, _ := m.servingProblems()

	h := Enforcement(m.InKernel, m.Participant.GateOpen())
	h.Problems = slices.Concat(serving, m.partProblems())
	return h
}

// Publish calls publish with each change of Own, until ctx is done.
func (m *Monitor) Publish(ctx context.Context, publish func(api.Health)) error {
	var published api.Health
	var publishedAt time.Time

	for pause := firstLook; ; pause = lookEvery {
		if !wait.For(ctx, pause) {
			return nil
		}

		h := m.Own()
		isDue := time.Since(publishedAt) >= retellEvery && !slices.Equal(h.Problems, published.Problems)
		if isDue || !sameKinds(h, published) {
			publish(h)
			published = h
			publishedAt = time.Now()
		}
	}
}

// sameKinds reports whether two states differ at most in the words of their problems.
func sameKinds(a, b api.Health) bool {
	sameAbout := func(p, q api.Problem) bool { return p.About == q.About }
	return a.Enforcement == b.Enforcement && slices.EqualFunc(a.Problems, b.Problems, sameAbout)
}
