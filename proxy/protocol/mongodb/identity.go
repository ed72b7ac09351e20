// SPDX-License-Identifier: Apache-2.0

package mongodb

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// A connection ID is only valid in the server process that issued it. Both come from the response to hello, so unlike
// socket addresses they survive connectors and NAT, and unlike session IDs they aren't the client's choice.

// maxMemberName is enough for a host and a port.
const maxMemberName = 260

var (
	errUnidentified = errors.New("the server didn't identify itself, which requires MongoDB 4.4 or later")
	errRestarted    = errors.New("the server restarted")

	// At mongos, killOp would remove the operation from the list while the shards continue it.
	errRouter = fmt.Errorf("%w: the upstream is mongos, which can't confirm that the shards stopped", wire.ErrNoLogin)
)

// identify fills in the backend from the first successful response to hello.
func (t *tracker) identify(hello bsoncore.Document) {
	if t.backend.ID != 0 {
		return
	}

	now, _ := lookup(hello, "localTime").DateTimeOK()
	t.backend.ID = uint32(numberAt(hello, "connectionId"))
	t.backend.Server, _ = serverOf(hello)
	t.backend.Pooled = isRouter(hello)
	t.backend.LoggedIn = now / 1000
}

func isRouter(hello bsoncore.Document) bool { return stringAt(hello, "msg") == "isdbgrid" }

// serverOf returns "PROCESS MEMBER", or "" if the server has no process ID. The member is empty for a standalone server.
// Started is in Unix seconds.
func serverOf(hello bsoncore.Document) (server string, started int64) {
	process, ok := lookup(hello, "topologyVersion", "processId").ObjectIDOK()
	if !ok {
		return "", 0
	}

	member := listing.Prefix(stringAt(hello, "me"), maxMemberName)
	return hex.EncodeToString(process[:]) + " " + member, int64(binary.BigEndian.Uint32(process[:]))
}

// checkServer returns nil if a response to hello is from the process of a backend.
func checkServer(hello bsoncore.Document, b wire.Backend) error {
	server, started := serverOf(hello)
	process, member, _ := strings.Cut(server, " ")
	formerProcess, formerMember, _ := strings.Cut(b.Server, " ")

	switch {
	case isRouter(hello):
		return errRouter
	case process == formerProcess:
		return nil
	case member == formerMember && started >= b.LoggedIn: // a process that was already running is another server
		return errRestarted
	}
	return wire.ErrOtherServer
}
