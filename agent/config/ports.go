// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"

	"github.com/curfew-proxy/curfew/internal/service/protocols"
)

// chooseProtocols gives each service without a protocol the one of its usual port. A service with known_as stays tcp,
// because its clients expect the server's own certificate, which the agent would replace with its own.
func (d *document) chooseProtocols(c *Config) {
	for i := range c.Services {
		s := &c.Services[i]
		s.ProtocolByDefault = d.keys[fmt.Sprintf("services[%d].protocol", i)] == nil
		if s.ProtocolByDefault && len(s.KnownAs) == 0 {
			s.Protocol = protocols.Usual(s.Upstream)
		}
	}
}

// Notes returns what an administrator can't tell from the service's entry in the file: the protocol that Load chose,
// and whether a kill can cancel statements.
func (s *Service) Notes() (notes []string) {
	switch usual := protocols.Usual(s.Upstream); {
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

// examplePort returns a port for the hint about an upstream that lacks one.
func examplePort(protocol string) string {
	if ports := protocols.Named(protocol).Ports; len(ports) > 0 {
		return ports[0]
	}
	return "8080"
}
