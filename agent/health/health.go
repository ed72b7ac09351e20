// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package health judges this node: whether it is ready, which layers of enforcement work, and which problems it has.
// It only reads the other parts, and tries nothing over the network: package doctor does that.
package health

import (
	"log/slog"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
)

// Config has what a Monitor reads. Its functions must not block.
type Config struct {
	Settings    func() *settings.Proxy // of the moment
	InKernel    bool                   // false with enforcement in user space
	MaxSessions int                    // sessions.max, which is read at the start
	Log         *slog.Logger

	Cluster    *cluster.Node // nil: this node is in no cluster
	Table      *session.Table
	Statements *statements.List

	// Drain returns why the node drains, or nil.
	Drain func() *api.Drain
	// Moved reports whether an upgrade has given the sessions to another process.
	Moved func() bool
	// GateOpen reports whether a drill has got payload through the gate.
	GateOpen func() bool
	// Providers returns the identity providers of all protocols.
	Providers func() []identity.Provider

	// Each returns nil while that part works.
	Listeners, Trail, Receivers  func() error
	EngineFailure, UpstreamError func(service string) error

	// CatalogProblems returns what is wrong between the settings of the members.
	CatalogProblems func() []api.Problem
	// OtherProblems returns those that parts of this node describe themselves.
	OtherProblems func() []api.Problem
}

// Monitor judges the health of this node. It is safe for concurrent use.
type Monitor struct{ Config }

// New returns a Monitor.
func New(c Config) *Monitor { return &Monitor{c} }

// State implements metrics.Sources.
func (m *Monitor) State() (ready bool, problems map[string]uint64) {
	list, ready := m.Problems()

	problems = map[string]uint64{}
	for _, problem := range list {
		problems[problem.About]++
	}
	return ready, problems
}
