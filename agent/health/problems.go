// SPDX-License-Identifier: Apache-2.0

//go:build linux

package health

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/internal/net/outage"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// HintConnector is the hint if a connector does not reach an upstream.
const HintConnector = "check the server, and make sure the connector allows this address"

const hintMajority = "bring the missing nodes back, or remove the ones that are lost; see: curfew nodes"

// problemList collects problems.
type problemList []api.Problem

func (l *problemList) add(about, text, hint string) {
	*l = append(*l, api.Problem{About: about, Text: text, Hint: hint})
}

// Problems returns what an operator should correct. The status, the dashboard, the metrics and curfew doctor show it.
// Ready is false if the agent does not accept new connections, drains, or has too little to offer without a majority.
func (m *Monitor) Problems() (list []api.Problem, ready bool) {
	serving, ready := m.servingProblems()
	return slices.Concat(serving, m.clusterProblems(), m.partProblems()), ready
}

// servingProblems says why this node does not serve as a member should.
func (m *Monitor) servingProblems() (list problemList, ready bool) {
	if err := m.Proxy.Health(); err != nil {
		list.add("listeners", err.Error(), "see the agent's log: "+phrase.AgentLog)
	}
	if d := m.Fleet.Drain.Current(); d != nil {
		list = append(list, drainProblem(d))
	}
	if p := m.Cluster.Expired(); p != nil {
		ready = len(list) == 0 && m.Cluster.Ready() == nil && !m.lacksMajority()
		return append(list, *p), ready
	}
	if p := m.Cluster.CatchingUp(); p != nil {
		return append(list, *p), false
	}
	if err := m.Cluster.Ready(); err != nil {
		list.add("cluster", err.Error(), HintOf(err))
		return list, false
	}
	ready = len(list) == 0 && !m.lacksMajority() // clusterProblems has the problem for that

	if err := m.Cluster.Removal(); err != nil { // it serves on
		list.add("cluster", err.Error(),
			"rejoin the node with a token, or remove cluster.serve_removed from its configuration")
	}
	return list, ready
}

// clusterProblems returns the problems that each member sees for itself. So this node does not publish them.
func (m *Monitor) clusterProblems() (list problemList) {
	if m.Cluster.Expired() != nil {
		return nil // its view of the others is out of date
	}

	list = m.Cluster.SecondClusterProblems()
	if names := m.Cluster.Suspended(); len(names) > 0 {
		list.add("cluster", "a majority of nodes isn't reachable, so strict services are refusing connections: "+
			listing.FirstFew(names, ", "),
			hintMajority)
	}
	if silent := m.Cluster.Silent(); len(silent) > 0 {
		list.add("cluster", "no response from "+strings.Join(silent, ", "), "start them again; "+m.Cluster.LostHint())
	}
	if names := m.Cluster.RemovedMayServe(); len(names) > 0 {
		for i, name := range names {
			names[i] += m.Cluster.Fanout().Members.FormerNote(name)
		}
		list.add("cluster", "removed, but may still be serving users: "+strings.Join(names, ", "),
			"stop the agent on that host or power the host off, then run this on an authority node: "+
				"curfew cluster confirm-stopped NODE")
	}
	if m.Table.Count() >= m.Settings.Initial.Sessions.Max {
		list.add("sessions", fmt.Sprintf("the limit of %d has been reached, "+
			"so only administrators can sign in", m.Settings.Initial.Sessions.Max),
			"on each node, raise sessions.max and run: curfew upgrade")
	}
	for _, name := range m.Table.FullLockQuotas() {
		list.add("locks", fmt.Sprintf("%s has reached the limit of %d locks, so its further locks only kill",
			name, session.MaxLocks), "if it's a faulty program, lock it; lift the locks that are no longer needed; "+
			"see: curfew locks")
	}
	return append(list, m.Fleet.Problems()...)
}

// partProblems returns the problems of this node's parts, and of the servers that they use.
func (m *Monitor) partProblems() (list problemList) {
	c := m.Settings.Load()

	if m.Table.Suspending() && m.Cluster.Expired() == nil {
		list.add("cluster",
			"this node is refusing sessions that may have timed out, although it still lists them as live (no-news)",
			hintMajority)
	}
	if n := m.Table.SuspendedByClock(); n > 0 {
		list.add("clock",
			fmt.Sprintf("the wall clock jumped forward, which can happen after the host is paused; "+
				"sessions that expired by that clock are refused, although still listed as live: %d (clock-step)", n),
			"if the clock is correct, their users need to sign in again; if not, fix it and the sessions will resume")
	}
	for _, text := range c.Certificates().PasswordProblems {
		list.add("password_file", text, "fix the file; the agent will pick it up within seconds")
	}

	return slices.Concat(Enforcement(m.InKernel, m.Participant.GateOpen()).Problems, list, m.recordingProblems(), m.statementProblems(),
		m.serviceProblems(c.Services), m.providerProblems(), m.Agent.OtherProblems(),
		diskProblems("state", c.State), diskProblems("audit.dir", c.Audit.Dir))
}

func (m *Monitor) recordingProblems() (list problemList) {
	if err := m.Trail.Health(); err != nil {
		list.add("audit trail", err.Error(),
			"free up space on the disk that holds audit.dir, or raise audit.max_size_mb and run: curfew reload")
	}
	if err := m.Agent.ReceiverError(); err != nil {
		list.add("audit receivers", err.Error(),
			"check the receivers in audit.syslog and audit.webhook, and the network path to them")
	}
	if log, ok := m.Log.Handler().(interface{ Health() error }); ok {
		if err := log.Health(); err != nil {
			list.add("log", err.Error(), "check the program that reads the agent's standard error, such as journald; "+
				"if it is gone, restart the agent")
		}
	}
	return list
}

func (m *Monitor) statementProblems() (list problemList) {
	if count, oldest := m.Statements.Summary(); count > 0 {
		text := fmt.Sprintf("%d may still be running without a connection; the oldest belongs to %s on %s: %s",
			count, oldest.User, oldest.Service, oldest.Why)
		list.add("statements", text, fmt.Sprintf("list them with: curfew audit --action statement; "+
			"if the oldest is gone from the server, run: curfew clear-statement %d --reason TEXT", oldest.Connection))
	}
	return list
}

func (m *Monitor) serviceProblems(services []config.Service) (list problemList) {
	for _, s := range services {
		if err := m.Authorizer.EngineFailure(s.Key()); err != nil {
			list.add("policy engine of "+s.Name,
				"new connections are refused because the engine isn't returning decisions: "+err.Error(),
				"check the engine at opa.url; existing connections stay open for opa.revalidate.grace")
		}

		about := api.AboutUpstream + s.Name
		switch err := m.Audit.UpstreamError(s.Key()); {
		case err == nil:
		case errors.Is(err, endtext.ErrUnnamedProvider):
			list.add(about, err.Error(), "give each provider a unique name on all nodes, including stopped ones")
		case errors.Is(err, audit.ErrLogin) && s.Kubernetes != nil:
			list.add(about, err.Error(), "test its token with: curfew doctor")
		case errors.Is(err, audit.ErrLogin):
			list.add(about, err.Error(), "test each account with: curfew doctor")
		case s.Connectors != nil:
			list.add(about, "the last attempt failed: "+err.Error(), HintConnector)
		default:
			list.add(about, fmt.Sprintf("%s was unreachable on the last attempt: %v", s.Upstream, err), api.HintUpstream)
		}
	}
	return list
}

func (m *Monitor) providerProblems() (list problemList) {
	for _, provider := range m.SignIn.Providers() {
		about := "provider " + provider.Name()
		switch refusal := outage.Refusal(provider); {
		case provider.Ready():
		case refusal != nil:
			list.add(about, "no one can sign in with it: "+refusal.Error(), outage.Hint(refusal, outage.CheckSource))
		default:
			list.add(about, "it hasn't been reached yet, so no one can sign in with it",
				"check its issuer, discovery_url, or metadata, and that this host can reach it; "+
					"the error is in the agent's log")
		}
		if provider, ok := provider.(*saml.Provider); ok {
			for _, problem := range provider.Problems() {
				list.add(about, problem.Text, problem.Hint)
			}
		}
	}
	return list
}

// drainProblem describes a drain for the status.
func drainProblem(d *api.Drain) api.Problem {
	if d.By == "" {
		return api.Problem{About: api.AboutDrain, Text: "the agent is stopping and waiting for connections to close",
			Hint: "wait for limits.drain_timeout, or send a second SIGTERM"}
	}
	return api.Problem{About: api.AboutDrain, Hint: "put it back in service with: curfew drain --undo",
		Text: d.By + " took this node out of service at " + d.Since.Local().Format(time.DateTime) +
			"; it's still serving clients"}
}

// HintOf returns the hint of an *api.Error, or "".
func HintOf(err error) string {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Hint
	}
	return ""
}
