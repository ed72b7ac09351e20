// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"bytes"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// InTransaction implements wire.Transactional.
func (t *tracker) InTransaction() bool { return t.Continues() || t.locksByName }

// Continues implements wire.Transactional.
func (t *tracker) Continues() bool { return t.response.status&inTransaction != 0 || t.locksTables }

// Succeeded implements wire.Transactional.
func (t *tracker) Succeeded() bool { return t.succeeded }

// noteLocks takes the start of a statement's text. The server's status shows none of these locks.
func (t *tracker) noteLocks(sql []byte) {
	t.locksByName = t.locksByName || bytes.Contains(sql, []byte("GET_LOCK")) || bytes.Contains(sql, []byte("get_lock"))

	if t.locksTables {
		t.locksTables = !wire.BeginsWith(sql, "unlock")
	} else {
		t.locksTables = wire.BeginsWith(sql, "lock") || wire.BeginsWith(sql, "flush table") // WITH READ LOCK
	}
}
