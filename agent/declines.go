// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"crypto/tls"
	"net/netip"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
)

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
	return p.health.WhyNotReady() != "" || p.cluster.Admit(service) != nil || p.table.Suspending() || connectorAway
}

// wantsAnotherServer checks the mark of a server, and api.ALPNReplicaOf.
func (p *proxyProcess) wantsAnotherServer(hello *tls.ClientHelloInfo, service string) bool {
	if mark := firstProtocol(hello, tunnelhello.MarkPrefix); mark != "" && p.fleet.Get().DiffersFromMark(mark, service) {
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
