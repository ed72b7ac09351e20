// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"encoding/binary"
	"net/netip"
	"strconv"
)

// The PROXY protocol, version 2 (https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt,
// section 2.2), with the session and the user for the upstream.
const (
	proxySignature = "\r\n\r\n\x00\r\nQUIT\n"
	proxyCommand   = 0x21 // version 2, PROXY
	proxyTCP4      = 0x11
	proxyTCP6      = 0x21

	tlvUniqueID = 0x05 // "SESSION.CONNECTION": the session's ID and the connection's number

	// Types from 0xE0 on are for applications.
	tlvSession = 0xE0
	tlvIssuer  = 0xE1
	tlvSubject = 0xE2

	maxTLV = 1024 // because upstreams may read the header with one read
)

// proxyHeader returns the header for a connection. Without an owner, it has only the addresses.
func proxyHeader(c *conn, o *owner) []byte {
	local := c.destination()
	if o == nil {
		return appendProxyHeader(nil, c.source, local)
	}
	id := o.session.String()
	return appendProxyHeader(nil, c.source, local,
		tlv{tlvUniqueID, id + "." + strconv.FormatUint(c.id, 10)},
		tlv{tlvSession, id},
		tlv{tlvIssuer, o.issuer},
		tlv{tlvSubject, o.subject})
}

type tlv struct {
	typ   byte
	value string
}

// appendProxyHeader appends the header of a connection from src to dst. If only one of
// the addresses is IPv4, both are sent as IPv6. Long values are cut.
func appendProxyHeader(b []byte, src, dst netip.AddrPort, tlvs ...tlv) []byte {
	b = append(b, proxySignature...)
	b = append(b, proxyCommand)
	from, to := src.Addr().Unmap(), dst.Addr().Unmap()
	if from.Is4() && to.Is4() {
		b = append(b, proxyTCP4, 0, 0)
		b = append(b, from.AsSlice()...)
		b = append(b, to.AsSlice()...)
	} else {
		b = append(b, proxyTCP6, 0, 0)
		from16, to16 := from.As16(), to.As16()
		b = append(b, from16[:]...)
		b = append(b, to16[:]...)
	}
	b = binary.BigEndian.AppendUint16(b, src.Port())
	b = binary.BigEndian.AppendUint16(b, dst.Port())
	for _, t := range tlvs {
		v := t.value[:min(len(t.value), maxTLV)]
		b = append(b, t.typ)
		b = binary.BigEndian.AppendUint16(b, uint16(len(v)))
		b = append(b, v...)
	}
	binary.BigEndian.PutUint16(b[14:], uint16(len(b)-16))
	return b
}
