// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// Aliases has the connection IDs that clients of one user were told instead of the server's.
type Aliases interface {
	// Add adds the alias of this connection until it ends.
	Add(alias, id uint32)
	Resolve(alias uint32) (id uint32, ok bool)
}

// killStatement matches what clients send for Ctrl-C and for a query timeout.
var killStatement = lazy.Regexp(`(?i)^kill\s+(?:(?:query|connection|/\*!\d+ query \*/)\s+)?(\d{1,10})[\s;]*$`)

// translateKill returns a client's KILL with the server's ID in place of an alias. For other commands it returns nil.
func (t *tracker) translateKill(body []byte) []byte {
	if body[0] == comProcessKill && len(body) == 5 {
		if id, ok := t.aliases.Resolve(binary.LittleEndian.Uint32(body[1:])); ok {
			return binary.LittleEndian.AppendUint32([]byte{comProcessKill}, id)
		}
	}
	text := t.queryText(body)
	if body[0] != comQuery || len(text) < 4 || !bytes.EqualFold(text[:4], []byte("kill")) {
		return nil
	}
	match := killStatement().FindSubmatchIndex(text)
	if match == nil {
		return nil
	}
	alias, err := strconv.ParseUint(string(text[match[2]:match[3]]), 10, 32)
	id, ok := t.aliases.Resolve(uint32(alias))
	if err != nil || !ok {
		return nil
	}
	return strconv.AppendUint(slices.Clone(body[:len(body)-len(text)+match[2]]), uint64(id), 10)
}
