// SPDX-License-Identifier: Apache-2.0

package mongodb

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// rank orders the operations of a server. Stopping one can only release those with a lower rank, so these go first.
type rank uint8

const (
	// unstarted is a connection without an operation. Its request may be on the way.
	unstarted rank = iota
	// queued waits for an execution ticket, which all of the following hold.
	queued
	// waitsForIntent is an ordinary write that waits behind the next rank.
	waitsForIntent
	// waitsForExclusive is a command such as drop, which waits for the following ranks.
	waitsForExclusive
	// running includes a write that keeps retrying because a transaction changed its document.
	running
	// inTransaction holds the locks of all earlier operations of its transaction, which killOp aborts.
	inTransaction
)

// listed is a connection in the output of $currentOp.
type listed struct {
	connection uint32
	opID       bsoncore.Value
	rank       rank
	age        int64 // in microseconds
	isBlocked  bool
}

// maxPipelined limits the killOp commands in one write, so that their responses fit into the socket's buffer.
const maxPipelined = 64

// listOperations returns the given connections if the server still has them, and all operations that seem blocked.
func listOperations(server wire.Conn, connections []uint32) ([]listed, error) {
	response, err := call(server, currentOp(connections))
	if err != nil {
		return nil, fmt.Errorf("list operations: %w", namePrivilege(err, "inprog"))
	}

	// A connection that's missing counts as gone, so the list must be complete.
	batch, _ := lookup(response, "cursor", "firstBatch").ArrayOK()
	values, err := batch.Values()
	if err != nil || numberAt(response, "cursor", "id") != 0 {
		return nil, errors.New("list operations: the server's response is incomplete")
	}

	var list []listed
	for _, v := range values {
		op, _ := v.DocumentOK()
		r := rankOf(op)
		list = append(list, listed{connection: uint32(numberAt(op, "connectionId")), opID: lookup(op, "opid"), rank: r,
			age: numberAt(op, "microsecs_running"), isBlocked: r < running || numberAt(op, "writeConflicts") > 0})
	}
	return list, nil
}

func currentOp(connections []uint32) *bsoncore.DocumentBuilder {
	ids := bsoncore.NewArrayBuilder()
	for _, id := range connections {
		ids.AppendInt64(int64(id))
	}
	wanted := bsoncore.NewArrayBuilder().
		AppendDocument(nest("connectionId", newDocument().AppendArray("$in", ids.Build()))).
		AppendDocument(newDocument().AppendBoolean("waitingForLock", true).Build()).
		AppendDocument(nest("currentQueue.name", newDocument().AppendBoolean("$exists", true))).
		AppendDocument(nest("writeConflicts", newDocument().AppendInt32("$gt", 0)))

	fields := newDocument()
	for _, name := range []string{"connectionId", "opid", "microsecs_running", "waitingForLock", "locks",
		"writeConflicts", "currentQueue.name", "transaction.parameters.autocommit"} {
		fields.AppendInt32(name, 1)
	}

	// An idle session is a transaction between two operations, which is left to the server.
	options := newDocument().AppendBoolean("allUsers", true).AppendBoolean("localOps", true).
		AppendBoolean("idleConnections", true).AppendBoolean("idleSessions", false)
	pipeline := bsoncore.NewArrayBuilder().
		AppendDocument(nest("$currentOp", options)).
		AppendDocument(nest("$match", newDocument().AppendArray("$or", wanted.Build()))).
		AppendDocument(nest("$project", fields))

	return newDocument().AppendInt32("aggregate", 1).AppendArray("pipeline", pipeline.Build()).
		AppendDocument("cursor", newDocument().AppendInt32("batchSize", math.MaxInt32).Build())
}

func nest(key string, d *bsoncore.DocumentBuilder) bsoncore.Document {
	return newDocument().AppendDocument(key, d.Build()).Build()
}

func rankOf(op bsoncore.Document) rank {
	waits, _ := lookup(op, "waitingForLock").BooleanOK()
	autocommit, hasSession := lookup(op, "transaction", "parameters", "autocommit").BooleanOK()

	// The locks include the one that the operation waits for. Capital letters are the modes that block writes.
	locks, _ := lookup(op, "locks").DocumentOK()
	modes, _ := locks.Values()
	blocksWrites := func(v bsoncore.Value) bool {
		mode, _ := v.StringValueOK()
		return mode == "W" || mode == "R"
	}

	switch {
	case lookup(op, "opid").Type == 0:
		return unstarted
	case hasSession && !autocommit:
		return inTransaction
	case stringAt(op, "currentQueue", "name") != "":
		return queued
	case !waits:
		return running
	case slices.ContainsFunc(modes, blocksWrites):
		return waitsForExclusive
	}
	return waitsForIntent
}

// killOperations sends killOp for each operation, in order. The server only marks them, so they may not be gone yet.
func killOperations(server wire.Conn, ops []listed) error {
	for chunk := range slices.Chunk(ops, maxPipelined) {
		var requests []byte
		for _, op := range chunk {
			requests = append(requests, newRequest(newDocument().AppendInt32("killOp", 1).AppendValue("op", op.opID))...)
		}
		if _, err := server.Write(requests); err != nil {
			return fmt.Errorf("killOp: %w", err)
		}

		for range chunk {
			if _, err := receive(server); err != nil {
				return fmt.Errorf("killOp: %w", namePrivilege(err, "killop"))
			}
		}
	}
	return nil
}
