// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
)

// checkKnownAs checks the addresses that users can redirect to services. Each can lead to only one.
func (d *document) checkKnownAs(services []Service) {
	owners := map[servicename.KnownAs]string{}
	for i := range services {
		s := &services[i]
		key := fmt.Sprintf("services[%d].known_as", i)
		if len(s.KnownAs) == 0 || !d.mayBeKnownAs(key, s) {
			continue
		}

		for j, text := range s.KnownAs {
			entry := fmt.Sprintf("%s[%d]", key, j)
			address, err := servicename.ParseKnownAs(text)
			owner, taken := owners[address]
			switch {
			case err != nil:
				d.wrong(entry, fmt.Sprintf("can't use %q: %v", text, err),
					"use the name or IPv4 address that clients connect to, such as db1.internal:27017")
			case taken:
				d.wrong(entry, fmt.Sprintf("the %s service is already known as %s", owner, address),
					"list each address once, and define a separate service for each server")
			default:
				owners[address] = s.Name
			}
		}
	}
}

// mayBeKnownAs checks the rest of a service that has known_as.
func (d *document) mayBeKnownAs(key string, s *Service) bool {
	if s.Protocol == ProtocolHTTP {
		d.wrongKey(key, "users reach a web application at its host",
			"delete the key; for clients that must see the server's own certificate, add a service with protocol: tcp")
		return false
	}
	if len(s.KnownAs) > servicename.MaxKnownAs {
		d.wrongKey(key, fmt.Sprintf("it has %d addresses", len(s.KnownAs)),
			fmt.Sprintf("the maximum is %d; define a separate service for each server", servicename.MaxKnownAs))
		return false
	}

	logsIntoDatabase := len(s.Accounts) > 0 && s.Protocol != ProtocolSSH
	if s.UpstreamTLS != nil || logsIntoDatabase {
		d.warnOf(key, "with upstream_tls or accounts, clients can't verify the server's certificate",
			"have them connect without TLS, or see docs/guides/addresses.md#clients-that-verify-certificates")
	}
	return true
}
