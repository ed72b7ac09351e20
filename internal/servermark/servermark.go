// SPDX-License-Identifier: Apache-2.0

// Package servermark makes the name for ALPN with which a client asks for one server of a service. A node whose service
// leads to another server refuses the handshake. A mark grants no access, and the package stores no key.
//
// ALPN is in clear text, and the ID of a server is a hash of an address that is easy to guess. So a mark hides the ID
// with a key that only members and signed-in users have.
package servermark

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
)

// Prefix begins each mark.
const Prefix = "curfew-server-"

// Key derives api.Catalog.MarkKey from a secret of a node.
func Key(secret [32]byte) string { return sum(secret[:], "curfew-server-mark-key-1") }

// New returns the mark for the ID of a server.
func New(key, server string) string { return Prefix + sum([]byte(key), server) }

func sum(key []byte, text string) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text))
	return hex.EncodeToString(mac.Sum(nil)[:16])
}
