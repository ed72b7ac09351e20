// SPDX-License-Identifier: Apache-2.0

package tunnelhello

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
)

// This file makes the name for ALPN with which a client asks for one server of a service. A node whose service
// leads to another server refuses the handshake. A mark grants no access, and the package stores no key.
//
// ALPN is in clear text, and the ID of a server is a hash of an address that is easy to guess. So a mark hides the ID
// with a key that only members and signed-in users have.

// MarkPrefix begins each mark.
const MarkPrefix = "curfew-server-"

// MarkKey derives api.Catalog.MarkKey from a secret of a node.
func MarkKey(secret [32]byte) string { return sum(secret[:], "curfew-server-mark-key-1") }

// Mark returns the mark for the ID of a server.
func Mark(key, server string) string { return MarkPrefix + sum([]byte(key), server) }

func sum(key []byte, text string) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text))
	return hex.EncodeToString(mac.Sum(nil)[:16])
}
