// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"math"

	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

// Awaitable implements wire.Traceable. The statements within one query go on after a reset, too. A cancel
// that is only slow has a login, and so needs no answer.
func (t *tracker) Awaitable(bool) bool {
	uploadIsComplete := t.response.hasUpload && !t.response.upload // its rest can wait in a connector
	if t.lost || t.count != 1 || uploadIsComplete {
		return false
	}

	kind := t.queue[t.head].kind
	sendsBeforeCommit := kind == storedProgram || (t.response.hasRows && kind != selection) // as with RETURNING
	return !sendsBeforeCommit
}

// queryKind is a guess from the first word of a query. It decides only whether to wait, and never an outcome.
type queryKind uint8

const (
	otherQuery queryKind = iota
	selection
	storedProgram
)

func (t *tracker) kindOf(body []byte) queryKind {
	switch body[0] {
	case comQuery:
		return kindOfText(t.queryText(body))
	case comStmtExecute: // only the last prepared statement is known; MariaDB has an ID for that
		id := uint32((&fields{rest: body[1:]}).fixed(4))
		if id == t.response.statement || id == math.MaxUint32 {
			return t.preparedKind
		}
	}
	return otherQuery
}

func kindOfText(sql []byte) queryKind {
	switch {
	case wire.BeginsWith(sql, "select"), wire.BeginsWith(sql, "with"), wire.BeginsWith(sql, "("):
		return selection
	case wire.BeginsWith(sql, "call"), wire.BeginsWith(sql, "begin not atomic"):
		return storedProgram
	}
	return otherQuery
}
