// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"bytes"
	"math"
	"slices"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// Awaitable implements wire.Traceable. A cancel that is only slow has a login, and so needs no answer.
func (t *tracker) Awaitable(bool) bool {
	uploadIsComplete := t.response.hasUpload && !t.response.upload // its rest can wait in a connector
	if t.lost || t.count != 1 || uploadIsComplete {
		return false
	}
	return t.queue[t.head].kind != doubtful && !t.SendsBeforeCommit()
}

// MaySendBeforeCommit implements wire.EarlySender.
func (t *tracker) MaySendBeforeCommit() bool {
	for i := range t.count {
		if t.queue[(t.head+i)%maxPipeline].kind == doubtful {
			return true
		}
	}
	return t.lost
}

// SendsBeforeCommit implements wire.EarlySender.
func (t *tracker) SendsBeforeCommit() bool {
	return !t.lost && t.count > 0 && t.response.hasRows && t.queue[t.head].kind != selection
}

// queryKind says what a reset could do to a query. It decides only whether to wait, and never an outcome.
type queryKind uint8

const (
	doubtful  queryKind = iota // it may send something and commit later, so a reset may stop it
	selection                  // one statement that reads
	silent                     // one statement that answers only after its commit
)

// The first words of queries that are not doubtful. textScan finds their other forms, such as a block.
var (
	selectionWords = []string{"select", "with", "(", "table", "values", "show", "explain", "desc"}
	silentWords    = []string{"insert", "update", "delete", "replace", "load", "do", "commit", "rollback", "lock",
		"create", "alter", "drop", "rename", "truncate", "begin", "start", "savepoint", "release", "unlock", "set", "use"}
)

// maxPrepared limits the prepared statements whose kind a connection remembers. The others are doubtful.
const maxPrepared = 1024

// maxScanned keeps the scan from slowing a restore. A longer query is doubtful.
const maxScanned = 64 << 10

// kindOf judges a command by its start. If it has text, scanText sees the rest.
func (t *tracker) kindOf(body []byte) queryKind {
	switch body[0] {
	case comQuery:
		if t.response.capabilities.has(clientQueryAttributes) && !bytes.HasPrefix(body[1:], noAttributes) {
			return doubtful // the text begins somewhere behind the attributes
		}
		return kindOfText(t.queryText(body))
	case comStmtPrepare:
		return kindOfText(body[1:])
	case comStmtExecute, comStmtBulkExecute, comStmtFetch:
		if id := statementID(body); id != lastPrepared {
			return t.preparedKinds[id]
		}
		return t.preparedKind
	case comPing, comInitDB, comStmtReset, comResetConnection:
		return silent
	}
	return doubtful
}

// lastPrepared is MariaDB's ID for the last prepared statement.
const lastPrepared = math.MaxUint32

func statementID(body []byte) uint32 { return uint32((&fields{rest: body[1:]}).fixed(4)) }

func kindOfText(sql []byte) queryKind {
	begins := func(word string) bool { return wire.BeginsWith(sql, word) }
	switch {
	case slices.ContainsFunc(selectionWords, begins):
		return selection
	case slices.ContainsFunc(silentWords, begins):
		return silent
	}
	return doubtful
}

// notePrepared remembers the kind of a statement that the server has prepared.
func (t *tracker) notePrepared(id uint32, kind queryKind) {
	if kind == doubtful || len(t.preparedKinds) == maxPrepared {
		delete(t.preparedKinds, id)
		return
	}

	if t.preparedKinds == nil {
		t.preparedKinds = map[uint32]queryKind{}
	}
	t.preparedKinds[id] = kind
}

// beginText prepares scanText for a command with this start.
func (t *tracker) beginText(body []byte) {
	t.text = textScan{active: body[0] == comQuery || body[0] == comStmtPrepare}
	if t.text.active {
		t.text.skip = len(body) - len(wire.SkipComments(body[1:])) // it takes noAttributes for blanks
		t.text.isSet = wire.BeginsWith(body[t.text.skip:], "set")
	}
}

// scanText takes the next bytes of the client's last command.
func (t *tracker) scanText(p []byte) {
	if !t.text.active || t.count == 0 {
		return
	}

	c := &t.queue[(t.head+t.count-1)%maxPipeline]
	if c.kind != doubtful && (t.clientBody > maxScanned || t.text.raisesDoubt(p, c.kind)) {
		c.kind = doubtful
	}
	if c.code == comStmtPrepare {
		t.preparedKind = c.kind
	}
	t.text.active = t.clientLeft > 0
}
