// SPDX-License-Identifier: Apache-2.0

package dialout

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/pki"
)

// The removal of a connector and the withdrawal of a token are each a pki.Removal. So all members store and spread
// them, also those of earlier releases. Only this file knows how their IDs differ from those of nodes.

// Generation tells the connectors of a name from those before its last removal. It is zero without a removal. A removal
// refuses all lower generations, so it needs no list of keys, and no clock has to be right.
type Generation uint32

// Next returns the generation for a further removal. It also exceeds those of removals that have expired.
func (g Generation) Next(now time.Time) Generation { return max(g+1, Generation(now.Unix())) }

func hashOfName(name string) string {
	return fmt.Sprintf("%.12x", sha256.Sum256([]byte("connector "+name)))
}

// RemovalID returns the ID of the removal that begins a generation of a name.
func RemovalID(name string, g Generation) string { return fmt.Sprintf("%s%08x", hashOfName(name), g) }

// GenerationOf returns the generation that a removal begins for its name, or zero if it is not about a connector.
func GenerationOf(r pki.Removal) Generation {
	digits, ok := strings.CutPrefix(r.Node, hashOfName(r.Name))
	if !ok {
		return 0
	}
	g, _ := strconv.ParseUint(digits, 16, 32) // zero after an error
	return Generation(g)
}

// AllOf returns the name in the removal of all connectors that have joined with a token. No connector has such a name.
func AllOf(tokenID string) string { return "with the token " + tokenID }

// RemovedBy reports whether a removal refuses a connector. It does not check the signature.
func (c Claims) RemovedBy(r pki.Removal) bool {
	return r.Name == c.Name && GenerationOf(r) > c.Generation || r.Name == AllOf(c.Token) && GenerationOf(r) > 0
}

// NewTokenID returns an ID for a token of a cluster. It ends with a checksum, so that a mistyped one is an error.
func NewTokenID(cluster string) string {
	var random [8]byte
	_, _ = rand.Read(random[:]) // never fails
	return withChecksum(cluster, fmt.Sprintf("%x", random))
}

// IsTokenID reports whether an ID is that of a token of a cluster.
func IsTokenID(cluster, id string) bool { return id == withChecksum(cluster, id[:len(id)/2]) }

func withChecksum(cluster, digits string) string {
	return fmt.Sprintf("%s%.8x", digits, sha256.Sum256([]byte(cluster+digits)))
}
