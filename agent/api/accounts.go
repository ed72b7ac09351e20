// SPDX-License-Identifier: Apache-2.0

package api

import "time"

// PathSSHCertificate answers a POST of an SSHCertificateRequest with an SSHCertificate. It needs the key of a live
// session, and a node that serves the service. With ?account=NAME, the certificate is only for that account.
const PathSSHCertificate = "/v1/ssh-certificate"

// ALPNAccounts is offered beside the real protocol by a tunnel that no other user of the computer can reach, unless its
// owner has asked for that. A database with accounts refuses all other tunnels.
const ALPNAccounts = "curfew-accounts"

// CodeNoAccounts means that a service has no accounts, so users log in at its server themselves. The status is 400.
const CodeNoAccounts = "no-accounts"

// SSHCertificateRequest asks for a certificate for the client's key.
type SSHCertificateRequest struct {
	Service string `json:"service"` // NAME, or NAME.NODE
}

// SSHCertificate lets the key of a session log in at the server of one service.
type SSHCertificate struct {
	Certificate string    `json:"certificate"` // a line for a file such as key-cert.pub
	Accounts    []string  `json:"accounts"`    // its principals
	Expires     time.Time `json:"expires"`     // by the node's clock; at least a minute ahead
}

// AccountNames returns the accounts of the service that the session may use, or nil if the service has none.
func (s *Service) AccountNames() []string {
	if s.Accounts == nil {
		return nil
	}
	return *s.Accounts
}
