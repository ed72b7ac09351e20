// SPDX-License-Identifier: Apache-2.0

// Package tunnelhello defines how a tunnel's TLS hello identifies its service. There are two forms:
//
//   - By host. The server name is the agent's host, so a load balancer routes a tunnel the same way as the sign-in.
//     The service is an additional name in ALPN. A node that doesn't support this form has no protocol in common with
//     the client, so it refuses the handshake and can't mistake the host db.example.com for its db service.
//   - By service. The server name is the service. All releases support this form.
package tunnelhello

import (
	"crypto/tls"
	"slices"
	"strings"
)

// The protocols (RFC 7301) of the two forms. They carry the same data.
const (
	ByService = "curfew"
	ByHost    = "curfew/2"
)

const servicePrefix = "curfew-service-"

// Offer makes a client's configuration, which has the gateway's host as its server name, one for a tunnel.
func Offer(cfg *tls.Config, service string, byHost bool) {
	if byHost {
		cfg.NextProtos = []string{ByHost, servicePrefix + service}
		return
	}

	cfg.NextProtos = []string{ByService}
	cfg.ServerName = service
	if strings.Contains(service, ".") { // release 23860a1 would take ssh.db1 for its own ssh, but refuses _ssh.db1
		cfg.ServerName = "_" + service
	}
}

// IsProtocol reports whether a protocol is that of a tunnel.
func IsProtocol(name string) bool { return name == ByService || name == ByHost || IsWatched(name) }

// IsTunnel reports whether a hello is that of a tunnel.
func IsTunnel(hello *tls.ClientHelloInfo) bool {
	return slices.ContainsFunc(hello.SupportedProtos, IsProtocol)
}

// Name returns the name that a hello asks for: the service of a tunnel, and otherwise the server name.
func Name(hello *tls.ClientHelloInfo) string {
	if !slices.Contains(hello.SupportedProtos, ByHost) {
		return hello.ServerName
	}

	for _, protocol := range hello.SupportedProtos {
		if service, ok := strings.CutPrefix(protocol, servicePrefix); ok {
			return service
		}
	}
	return ""
}
