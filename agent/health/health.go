// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package health assesses this node: whether it's ready, which enforcement layers work, and what problems it has. It
// only reads state from other components; tests over the network belong to package doctor.
package health

import (
	"log/slog"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/daemon/handover"
	"github.com/curfew-proxy/curfew/agent/gateway/fleet"
	"github.com/curfew-proxy/curfew/agent/health/drill"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/proxy"
)

// Agent has the checks of the parts that a Monitor can't hold. Its methods must not block.
type Agent interface {
	// ReceiverError returns nil while the receivers of the audit log get their records.
	ReceiverError() error
	// OtherProblems returns those that parts of this node describe themselves.
	OtherProblems() []api.Problem
}

// Config has what a Monitor reads.
type Config struct {
	Settings *settings.Live
	InKernel bool // false with enforcement in user space
	Log      *slog.Logger

	Cluster     *cluster.Node // nil: this node is in no cluster
	Fleet       *fleet.Fleet
	Table       *session.Table
	Statements  *statements.List
	Authorizer  *authz.Authorizer
	SignIn      *identity.Handler
	Audit       *audit.Recorder
	Trail       *trail.Client
	Handover    *handover.Switch
	Participant *drill.Participant
	Agent       Agent

	// Proxy needs the Monitor itself. Set it before the first check.
	Proxy *proxy.Proxy
}

// Monitor judges the health of this node. It is safe for concurrent use.
type Monitor struct{ Config }

// New returns a Monitor.
func New(c Config) *Monitor { return &Monitor{c} }

// State implements metrics.Source.
func (m *Monitor) State() (ready bool, problems map[string]uint64) {
	list, ready := m.Problems()

	problems = map[string]uint64{}
	for _, problem := range list {
		problems[problem.About]++
	}
	return ready, problems
}
