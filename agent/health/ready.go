// SPDX-License-Identifier: Apache-2.0

//go:build linux

package health

import (
	"net/http"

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
