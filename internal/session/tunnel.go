// SPDX-License-Identifier: Apache-2.0

package session

import (
	"crypto/tls"
	"encoding/binary"
)

// TunnelID names the connection of a tunnel. Only its two ends know it, whatever addresses each of them sees. Zero
// names none.
type TunnelID uint64

// TunnelIDOf derives the ID from a completed handshake (RFC 8446, section 7.5).
func TunnelIDOf(state tls.ConnectionState) TunnelID {
	id, err := state.ExportKeyingMaterial("EXPORTER-curfew-tunnel-id", nil, 8)
	if err != nil { // an old TLS 1.2
		return 0
	}
	return TunnelID(binary.BigEndian.Uint64(id))
}
