// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"net"
	"path"
	"strings"
)

// protocolsByPort has the default ports of servers. 6432 is PgBouncer's.
var protocolsByPort = map[string]string{
	"22": ProtocolSSH, "3306": ProtocolMySQL, "5432": ProtocolPostgres, "6432": ProtocolPostgres, "6379": ProtocolRedis,
}

// protocolsBySocket has the beginnings of the default names of their Unix sockets.
var protocolsBySocket = map[string]string{
	".s.PGSQL.": ProtocolPostgres, "mysql.sock": ProtocolMySQL, "mysqld.sock": ProtocolMySQL,
	"redis.sock": ProtocolRedis, "redis-server.sock": ProtocolRedis,
}

// UsualProtocol guesses the protocol of an upstream from its port, or from the name of its Unix socket. It returns
// ProtocolTCP for all others.
func UsualProtocol(upstream string) string {
	if _, port, err := net.SplitHostPort(upstream); err == nil && protocolsByPort[port] != "" {
		return protocolsByPort[port]
	}

	for prefix, protocol := range protocolsBySocket {
		if path.IsAbs(upstream) && strings.HasPrefix(path.Base(upstream), prefix) {
			return protocol
		}
	}
	return ProtocolTCP
}

// chooseProtocols gives each service without a protocol the one of its usual port. A service with known_as stays tcp,
// because its clients expect the server's own certificate, which the agent would replace with its own.
func (d *document) chooseProtocols(c *Config) {
	for i := range c.Services {
		s := &c.Services[i]
		s.ProtocolByDefault = d.keys[fmt.Sprintf("services[%d].protocol", i)] == nil
		if s.ProtocolByDefault && len(s.KnownAs) == 0 {
			s.Protocol = UsualProtocol(s.Upstream)
		}
	}
}

// Notes returns what an administrator can't tell from the service's entry in the file: the protocol that Load chose,
// and whether a kill can cancel statements.
func (s *Service) Notes() (notes []string) {
	switch usual := UsualProtocol(s.Upstream); {
	case !s.ProtocolByDefault, usual == ProtocolTCP:
	case s.Protocol == usual:
		notes = append(notes, fmt.Sprintf("using protocol: %s, the usual one for %s; to relay plain TCP instead, "+
			"set protocol: tcp", usual, s.Upstream))
	default:
		notes = append(notes, fmt.Sprintf("using protocol: tcp because of known_as, "+
			"so a kill won't stop operations on the server; unless clients verify the server's certificate, "+
			"set protocol: %s", usual))
	}

	if s.Protocol == ProtocolMySQL && s.CancelAs == nil && len(s.Accounts) == 0 && !s.Passthrough {
		notes = append(notes, "MySQL needs a login to cancel statements, so add cancel_as; "+
			"see docs/guides/databases.md#mysql-and-mariadb")
	}
	return notes
}
