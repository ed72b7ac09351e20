// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"crypto/tls"
	"errors"
	"net"

	"github.com/quic-go/quic-go"
)

// Between nodes with different roots, the handshake ends when the dialling node refuses the other's certificate. So
// the dialling node has seen a certificate, and the other one only an alert. Neither has proof of anything.

// codeBadCertificate is the TLS alert bad_certificate as a code of QUIC (RFC 9001, section 4.8).
const codeBadCertificate quic.TransportErrorCode = 0x12a

// reportUntrusted makes a dial of the peer want call Observer.Untrusted.
func (m *Mesh) reportUntrusted(conf *tls.Config, want string) *tls.Config {
	if want == "" {
		return conf
	}

	verify := conf.VerifyConnection
	conf.VerifyConnection = func(state tls.ConnectionState) error {
		err := verify(state)
		if err != nil {
			m.cfg.Observer.Untrusted(want, state.PeerCertificates)
		}
		return err
	}
	return conf
}

// reportDistrust calls Observer.DistrustedBy if cause, the end of an incoming attempt, is such an alert.
func (m *Mesh) reportDistrust(a *attempt, from net.Addr, cause error) {
	alert, ok := errors.AsType[*quic.TransportError](cause)
	if !ok || !alert.Remote || alert.ErrorCode != codeBadCertificate {
		return
	}

	if udp, ok := from.(*net.UDPAddr); ok && a.wantsLink.Load() {
		m.cfg.Observer.DistrustedBy(udp.AddrPort().Addr().Unmap())
	}
}
