// SPDX-License-Identifier: Apache-2.0

package serversetup

import (
	"strings"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/service/sshpenalty"
	"github.com/curfew-proxy/curfew/internal/trust/authority"
)

// sshd overrides each setting that the server can have for its other users and authorities, for the accounts alone.
//
// In a Match block, "none" turns off neither setting for principals, so the block has its own. OpenSSH 9.2 ignores an
// AuthorizedPrincipalsCommand that follows AuthorizedKeysCommand.
func sshd(path string, s *config.Service) []Part {
	principal := "%u"
	if connector := servicename.Host(s.Name); connector != "" {
		principal = authority.Principal(principal, connector)
	}

	return []Part{{"sshd_config", "Add this at the end of sshd_config, but before any other Match blocks, " +
		"because the first match wins.\nThese accounts will accept no other key and no password, " +
		"so keep another account for emergencies.",
		"Match User " + strings.Join(s.CertificateAccounts(), ",") + "\n" +
			"    TrustedUserCAKeys " + path + "\n" +
			"    AuthorizedPrincipalsCommand /bin/echo " + principal + "\n" +
			"    AuthorizedPrincipalsCommandUser nobody\n" +
			"    AuthorizedPrincipalsFile /nonexistent\n" +
			"    PubkeyAuthentication yes\n" +
			"    AuthenticationMethods publickey\n" +
			"    AuthorizedKeysFile none\n" +
			"    AuthorizedKeysCommand none\n" +
			"    GSSAPIAuthentication no\n" +
			"    HostbasedAuthentication no\n" +
			"    PasswordAuthentication no\n" +
			"    KbdInteractiveAuthentication no\n"},
		{"penalties", sshpenalty.Instruction, sshpenalty.Script(sshpenalty.List(s.GatewayAddresses...))}}
}
