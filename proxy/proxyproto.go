// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"io"
	"strconv"

	"github.com/curfew-proxy/curfew/proxy/protocol/proxyheader"
)

// The extensions with which a PROXY header tells the upstream the session and the user.
const (
	tlvUniqueID = 0x05 // "SESSION.CONNECTION": the session's ID and the connection's number

	// Types from 0xE0 on are for applications.
	tlvSession = 0xE0
	tlvIssuer  = 0xE1
	tlvSubject = 0xE2
)

// writeProxyHeader writes the header for a connection. Without an owner, it has only the addresses.
func writeProxyHeader(w io.Writer, c *conn, o *owner) error {
	h := proxyheader.Header{Source: c.source, Destination: c.destination()}
	if o == nil {
		return h.Write(w)
	}
	id := o.session.String()
	return h.Write(w,
		proxyheader.TLV{Type: tlvUniqueID, Value: id + "." + strconv.FormatUint(c.id, 10)},
		proxyheader.TLV{Type: tlvSession, Value: id},
		proxyheader.TLV{Type: tlvIssuer, Value: o.issuer},
		proxyheader.TLV{Type: tlvSubject, Value: o.subject})
}
