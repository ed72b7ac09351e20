// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"net"
	"net/url"
	"strings"

	"github.com/curfew-proxy/curfew/internal/service/protocols"
)

// upstreamURLHint returns the keys that say what a URL in upstream says. It returns "" if upstream is no URL.
func upstreamURLHint(s *Service) string {
	u, err := url.Parse(s.Upstream)
	if err != nil || u.Scheme == "" || u.Hostname() == "" {
		return ""
	}

	protocol, scheme := protocols.WithScheme(u.Scheme)
	address := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), scheme.Port, "PORT"))
	if strings.HasPrefix(address, "[") {
		address = quote(address)
	}

	var more []string
	if protocol.Name != "" && s.Protocol == ProtocolTCP {
		more = append(more, "protocol: "+protocol.Name)
	}
	if scheme.TLS && s.UpstreamTLS == nil {
		more = append(more, "upstream_tls: {}")
	}

	if len(more) == 0 {
		return "use " + address
	}
	return "use " + address + ", and add " + strings.Join(more, " and ") + " to the service in the configuration file"
}
