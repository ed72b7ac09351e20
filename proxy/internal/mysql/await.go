// SPDX-License-Identifier: Apache-2.0

package mysql

import "github.com/curfew-proxy/curfew/proxy/internal/wire"

// Awaitable implements wire.Traceable. The statements within one query go on after a reset, too.
func (t *tracker) Awaitable(cancelFailed bool) bool {
	uploadIsComplete := t.response.hasUpload && !t.response.upload // its rest can wait in a connector
	if t.lost || t.count != 1 || uploadIsComplete {
		return false
	}

	kind := t.queue[t.head].kind
	sendsBeforeCommit := kind == storedProgram || (t.response.hasRows && kind != selection) // as with RETURNING
	return !cancelFailed || !sendsBeforeCommit
}

// queryKind is a guess from the first word of a query. It decides only whether to wait, and never an outcome.
type queryKind uint8

const (
	otherQuery queryKind = iota
	selection
	storedProgram
)

func (t *tracker) kindOf(body []byte) queryKind {
	if body[0] != comQuery {
		return otherQuery
	}

	switch sql := t.queryText(body); {
	case wire.BeginsWith(sql, "select"), wire.BeginsWith(sql, "with"):
		return selection
	case wire.BeginsWith(sql, "call"), wire.BeginsWith(sql, "begin not atomic"):
		return storedProgram
	}
	return otherQuery
}
