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

// ProtocolWarning returns a warning if the service seems to relay a database as plain TCP, and otherwise nil.
func (s *Service) ProtocolWarning() *Problem {
	usual := UsualProtocol(s.Upstream)
	isDatabase := usual != ProtocolTCP && usual != ProtocolSSH
	if s.Protocol != ProtocolTCP || !isDatabase {
		return nil
	}

	return &Problem{
		Message: fmt.Sprintf("%s looks like %s, but the protocol is tcp: a kill does not stop running statements",
			s.Upstream, usual),
		Hint: fmt.Sprintf("set protocol: %s; see docs/guides/databases.md", usual),
	}
}
