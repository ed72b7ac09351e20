// SPDX-License-Identifier: Apache-2.0

package api

import "time"

// PathSSHCertificate responds to a POST of an SSHCertificateRequest with an SSHCertificate. It requires the key of a
// live session and a node that serves the service. With ?account=NAME, the certificate is limited to that account.
const PathSSHCertificate = "/v1/ssh-certificate"

// ALPNAccounts is offered alongside the real protocol by a tunnel that other users of the computer can't reach unless
// its owner allows it. A database with accounts refuses all other tunnels.
const ALPNAccounts = "curfew-accounts"

// CodeNoAccounts means that the service has no accounts, so users log in to its server themselves. The status is 400.
const CodeNoAccounts = "no-accounts"

// SSHCertificateRequest requests a certificate for the client's key.
type SSHCertificateRequest struct {
	Service string `json:"service"` // NAME or NAME.NODE
}

// SSHCertificate lets a session's key log in to one service's server.
type SSHCertificate struct {
	Certificate string    `json:"certificate"` // a line for a file such as key-cert.pub
	Accounts    []string  `json:"accounts"`    // the certificate's principals
	Expires     time.Time `json:"expires"`     // by the node's clock; at least a minute in the future
}

// AccountNames returns the accounts of the service that the session may use, or nil if the service has none.
func (s *Service) AccountNames() []string {
	if s.Accounts == nil {
		return nil
	}
	return *s.Accounts
}
