// SPDX-License-Identifier: Apache-2.0

//go:build linux

package health

import (
	"net/http"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Check returns the answer to a request for /healthz or /readyz, and status 0 for all other requests.
func (m *Monitor) Check(r *http.Request) (status int, text string) {
	// HAProxy asks with OPTIONS by default.
	if r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodOptions {
		return 0, ""
	}
	switch r.URL.Path {
	case "/healthz":
		return http.StatusOK, "ok"
	case "/readyz":
		if why := m.WhyNotReady(); why != "" {
			return http.StatusServiceUnavailable, why
		}
		return http.StatusOK, "ready"
	}
	return 0, ""
}

// WhyNotReady returns why a load balancer should send no clients, or "". Strangers see it, so it is a constant.
func (m *Monitor) WhyNotReady() string {
	if why := m.whyOutOfService(); why != "" {
		return why
	}
	if m.lacksMajority() {
		return "no majority"
	}
	return ""
}

// IsOutOfService reports whether clients should use another node, whichever service they want. A lost majority doesn't
// count, because the emergency service and the sign-ins for it still work.
func (m *Monitor) IsOutOfService() bool { return m.whyOutOfService() != "" }

func (m *Monitor) whyOutOfService() string {
	refusal := session.ReasonOf(m.Cluster.Admit("")) // no service is meant, so a lost majority does not count
	switch {
	case m.Fleet.Drain.Current() != nil:
		return "draining"
	case refusal == session.ReasonRemoved || m.Cluster.Removal() != nil: // also with serve_removed: it misses kills
		return "removed"
	case m.Cluster.Waiting() != nil:
		return "waiting to join"
	case refusal == session.ReasonNotReady:
		return "catching up"
	case m.Proxy.Health() != nil && !m.Handover.Moved(): // after an upgrade the new process accepts
		return "not accepting"
	}
	return ""
}

// lacksMajority reports whether a lost majority leaves nothing here that a load balancer could send clients to. Such a
// node has also closed its connections, so a balancer that counts them would prefer it to the healthy ones.
func (m *Monitor) lacksMajority() bool {
	// Once its lease has expired, a node refuses everything.
	if session.ReasonOf(m.Cluster.Admit("")) == session.ReasonNoMajority {
		return true
	}
	if len(m.Cluster.Suspended()) == 0 {
		return false
	}

	for _, s := range m.Settings.Load().Services {
		if m.Cluster.Admit(s.Key()) == nil && !m.isLocal(&s) {
			return false
		}
	}
	return true
}

// isLocal reports whether a service belongs to this node, so that no other node behind a load balancer has it.
func (m *Monitor) isLocal(s *config.Service) bool {
	if s.Local {
		return true
	}

	// The catalog also names a host's own sshd after its node, if several nodes have one under the same name.
	node := m.Settings.Initial.Name
	isOwnShell := s.Protocol == config.ProtocolSSH && s.Connectors == nil && servicename.IsLoopback(s.Upstream)
	return isOwnShell && slices.Contains(m.Fleet.Get().ServedBy(node), api.ServiceAt(s.Name, node))
}
