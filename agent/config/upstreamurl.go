// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"net"
	"net/url"
	"strings"
)

// schemes says what the scheme of a server's URL means for a service.
var schemes = map[string]struct {
	protocol, port string
	tls            bool
}{
	"http":       {ProtocolHTTP, "80", false},
	"https":      {ProtocolHTTP, "443", true},
	"postgres":   {ProtocolPostgres, "5432", false},
	"postgresql": {ProtocolPostgres, "5432", false},
	"mysql":      {ProtocolMySQL, "3306", false},
	"redis":      {ProtocolRedis, "6379", false},
	"rediss":     {ProtocolRedis, "6379", true},
	"ssh":        {ProtocolSSH, "22", false},
}

// upstreamURLHint returns the keys that say what a URL in upstream says. It returns "" if upstream is no URL.
func upstreamURLHint(s *Service) string {
	u, err := url.Parse(s.Upstream)
	if err != nil || u.Scheme == "" || u.Hostname() == "" {
		return ""
	}

	scheme := schemes[u.Scheme]
	address := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), scheme.port, "PORT"))
	if strings.HasPrefix(address, "[") {
		address = quote(address)
	}

	var more []string
	if scheme.protocol != "" && s.Protocol == ProtocolTCP {
		more = append(more, "protocol: "+scheme.protocol)
	}
	if scheme.tls && s.UpstreamTLS == nil {
		more = append(more, "upstream_tls: {}")
	}

	if len(more) == 0 {
		return "use " + address
	}
	return "use " + address + ", and add " + strings.Join(more, " and ") + " to the service in the configuration file"
}
