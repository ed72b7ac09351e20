// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// maxAnswer limits the bytes that the proxy reads for a request of its own.
const maxAnswer = 4 << 20

// errRefused wraps an ErrorResponse.
var errRefused = errors.New("the server refused")

// reply is what a server sends until it is ready for a query.
type reply struct {
	raw  []byte
	rows [][]string
	pid  uint32 // from BackendKeyData
	err  error  // wraps errRefused

	failure pgproto3.ErrorResponse // behind err
}

// readReply reads up to ReadyForQuery. A login also ends with an ErrorResponse.
func readReply(server wire.Stream, login bool) (a reply, err error) {
	for len(a.raw) < maxAnswer {
		message, err := peekMessage(server)
		if err != nil {
			return a, errors.Join(a.err, err)
		}

		typ := message[0]
		a.raw = append(a.raw, message...)
		err = a.decode(typ, message[headerSize:])
		server.Discard(len(message))
		if err != nil || typ == 'Z' || typ == 'E' && login {
			return a, err
		}
	}
	return a, errors.New("the response is too long")
}

func (a *reply) decode(typ byte, body []byte) (err error) {
	switch typ {
	case 'K':
		var key pgproto3.BackendKeyData
		err = key.Decode(body)
		a.pid = key.ProcessID
	case 'E':
		err = a.failure.Decode(body)
		a.err = fmt.Errorf("%w: %s", errRefused, a.failure.Message)
	case 'D':
		var row pgproto3.DataRow
		err = row.Decode(body)
		values := make([]string, len(row.Values))
		for i, v := range row.Values {
			values[i] = string(v)
		}
		a.rows = append(a.rows, values)
	}
	return err
}

// ask runs SQL of the proxy's own. It returns rows with so many columns.
func ask(server wire.Conn, sql string, columns int) (reply, error) {
	if err := send(server, &pgproto3.Query{String: sql}); err != nil {
		return reply{}, err
	}
	return readRows(server, columns)
}

// readRows reads the answer to a query.
func readRows(server wire.Stream, columns int) (reply, error) {
	a, err := readReply(server, false)
	for _, row := range a.rows {
		if len(row) != columns {
			return a, errProtocol
		}
	}
	return a, err
}
