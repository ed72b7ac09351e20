// SPDX-License-Identifier: Apache-2.0

package client

import (
	"net"
	"os"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
)

// programsOf is programsFor with the settings of a service. With passthrough, the agent has no TLS to the server. So
// the commands keep the program's own, and none uses the service's own port, where TLS ends at the agent.
func programsOf(s api.Service) program {
	p := programsFor(s.Protocol)
	if !s.Passthrough {
		return p
	}

	switch s.Protocol {
	case "postgres":
		p.plain = passthroughPostgres
		p.env = passthroughEnvPostgres
	case "mysql":
		p.plain = passthroughMySQL
	}
	p.connect = connectWith(p.plain)
	p.direct = nil
	return p
}

// ownSSLMode returns the user's PGSSLMODE if that demands TLS, and otherwise libpq's default. The variable can still
// say "disable" for another service.
func ownSSLMode() string {
	if mode := os.Getenv("PGSSLMODE"); slices.Contains([]string{"require", "verify-ca", "verify-full"}, mode) {
		return mode
	}
	return "prefer"
}

func passthroughPostgres(host, port string) []Way { return localPostgres(host, port, ownSSLMode()) }

func passthroughEnvPostgres(host, port string) []Variable {
	return []Variable{{"PGHOST", host}, {"PGPORT", port}, {"PGSSLMODE", ownSSLMode()}}
}

func passthroughMySQL(host, port string) []Way {
	address := " --host=" + host + " --port=" + port
	return []Way{{"mariadb", "mariadb" + address + " --ssl"}, {"mysql", "mysql" + address},
		{"JDBC", "jdbc:mariadb://" + net.JoinHostPort(host, port) + "/?useSsl=true&trustServerCertificate=true&sslMode=trust"}}
}
