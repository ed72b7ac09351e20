// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"crypto/tls"
	"errors"
	"os"
	"syscall"
)

// TLSPolicy says how the proxy encrypts its own connections to a server. With the zero value, it doesn't have to.
type TLSPolicy struct {
	// Checked is the service's upstream_tls. If it is set, every connection must use it.
	Checked *tls.Config
	// Prefer means TLS without a check of the certificate, and no TLS if the server refuses it, like libpq's
	// sslmode=prefer. Anybody on the path can pose as such a server, so it never gets a password that requires TLS.
	Prefer bool
}

// RefusesTLS reports whether an error means that the server can't complete a handshake, for example because it has no
// cipher in common with the proxy. A timeout or a kill says nothing about the server, so it doesn't count.
func RefusesTLS(err error) bool {
	isInterrupted := errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, syscall.ECONNABORTED)
	return errors.Is(err, ErrServerTLS) && !isInterrupted
}
