// SPDX-License-Identifier: Apache-2.0

// Package outage distinguishes a provider that's down from one that refuses a request or sends a response that the
// agent rejects. Waiting only helps in the first case. The result is only for wording messages and must not be used for
// access decisions.
package outage

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
)

// Status is the error for an HTTP answer with an unwanted status.
type Status int

func (s Status) Error() string { return fmt.Sprintf("responded with %d", int(s)) }

// Is reports whether an error says that the server gave no answer, or that it cannot answer now.
func Is(err error) bool {
	if status, ok := errors.AsType[Status](err); ok {
		return status >= http.StatusInternalServerError || status == http.StatusTooManyRequests
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op != "remote error" // an alert of TLS
	}

	network, ok := errors.AsType[net.Error](err)
	return ok && network.Timeout() || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// Refusal returns why a provider is not ready, unless that is an outage or not known yet.
func Refusal(provider any) error {
	if p, ok := provider.(interface{ DiscoveryError() error }); ok {
		if err := p.DiscoveryError(); !Is(err) {
			return err
		}
	}
	return nil
}

// Hint tells an operator which settings of a provider to check after an error. Otherwise is the hint for errors that
// are not about a certificate.
func Hint(err error, otherwise string) string {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "check the provider's certificate; if your own CA issued it, set ca_file to that CA"
	}
	return otherwise
}

// CheckSource is the hint for most errors of Refusal.
const CheckSource = "check the provider's issuer, discovery_url, or metadata in the configuration"
