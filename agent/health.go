// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"crypto/tls"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/servermark"
	"github.com/curfew-proxy/curfew/internal/servicename"
)

// healthCheck returns the answer to a request for /healthz or /readyz, and status 0 for all other requests.
func (p *proxyProcess) healthCheck(r *http.Request) (status int, text string) {
	// HAProxy asks with OPTIONS by default.
	if r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodOptions {
		return 0, ""
	}
	switch r.URL.Path {
	case "/healthz":
		return http.StatusOK, "ok"
	case "/readyz":
		if why := p.whyNotReady(); why != "" {
			return http.StatusServiceUnavailable, why
		}
		return http.StatusOK, "ready"
	}
	return 0, ""
}

// whyNotReady returns why a load balancer should send no clients, or "". Strangers see it, so it is a constant.
func (p *proxyProcess) whyNotReady() string {
	refusal := session.ReasonOf(p.cluster.Admit("")) // no service is meant, so a lost majority does not count
	switch {
	case p.draining.current() != nil:
		return "draining"
	case refusal == session.ReasonRemoved || p.cluster.Removal() != nil: // also with serve_removed: it misses kills
		return "removed"
	case p.cluster.Waiting() != nil:
		return "waiting to join"
	case refusal == session.ReasonNotReady:
		return "catching up"
	case p.proxy.Health() != nil && !p.handover.Moved(): // after an upgrade the new process accepts
		return "not accepting"
	}
	return ""
}

// declines is proxy.Config.Declines. The old process of an upgrade no longer knows the state of the node.
func (p *proxyProcess) declines(hello *tls.ClientHelloInfo, service string) bool {
	if p.wantsAnotherServer(hello, service) {
		return true
	}

	if !slices.Contains(hello.SupportedProtos, api.ALPNIfReady) || p.handover.Moved() {
		return false
	}

	connector := servicename.Host(service)
	connectorAway := connector != "" && !p.hub.Ready(connector)
	return p.whyNotReady() != "" || p.cluster.Admit(service) != nil || p.table.Suspending() || connectorAway
}

// wantsAnotherServer checks the mark of a server, and api.ALPNReplicaOf.
func (p *proxyProcess) wantsAnotherServer(hello *tls.ClientHelloInfo, service string) bool {
	if mark := firstProtocol(hello, servermark.Prefix); mark != "" && p.fleet.Get().DiffersFromMark(mark, service) {
		return true
	}

	node, ok := strings.CutPrefix(firstProtocol(hello, api.ALPNReplicaOf), api.ALPNReplicaOf)
	return ok && p.fleet.Get().DiffersFrom(node, service)
}

// firstProtocol returns a name from ALPN with a prefix, or "". Only the first counts: a stranger can send thousands.
func firstProtocol(hello *tls.ClientHelloInfo, prefix string) string {
	for _, protocol := range hello.SupportedProtos {
		if strings.HasPrefix(protocol, prefix) {
			return protocol
		}
	}
	return ""
}

func (p *proxyProcess) trustsProxy(a netip.Addr) bool { return p.config.Load().TrustsProxy(a) }
