// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/xdg-go/scram"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/curfew-proxy/curfew/test/kit"
)

// MongoClient is a single connection to MongoDB. Unlike a driver, it can leave a request pending and never retries.
// Its methods end the test if the connection fails.
type MongoClient struct {
	net.Conn
	ID int64 // the server's ID for the connection; set by Hello
}

// Flags of a request.
const (
	MongoUnacknowledged = 1 << 1
	MongoExhaust        = 1 << 16
)

// MongoRequest returns the message for a command in Extended JSON, which must have the field $db.
func MongoRequest(t testing.TB, flags uint32, format string, args ...any) []byte {
	t.Helper()
	var command bson.Raw
	kit.Check(t, bson.UnmarshalExtJSON(fmt.Appendf(nil, format, args...), false, &command))

	var message []byte
	for _, word := range []uint32{uint32(21 + len(command)), 1, 0, 2013, flags} {
		message = binary.LittleEndian.AppendUint32(message, word)
	}
	return append(append(message, 0), command...)
}

// Send sends a command without waiting for the response.
func (c *MongoClient) Send(t testing.TB, format string, args ...any) {
	t.Helper()
	kit.Must(c.Write(MongoRequest(t, 0, format, args...)))(t)
}

// Receive returns the next response, even if it reports an error.
func (c *MongoClient) Receive(t testing.TB) bson.Raw {
	t.Helper()
	kit.Check(t, c.SetReadDeadline(time.Now().Add(kit.Patience)))

	header := make([]byte, 21)
	kit.Must(io.ReadFull(c, header))(t)
	body := make([]byte, int(binary.LittleEndian.Uint32(header))-len(header))
	kit.Must(io.ReadFull(c, body))(t)
	return body
}

// Run runs a command that must succeed.
func (c *MongoClient) Run(t testing.TB, format string, args ...any) bson.Raw {
	t.Helper()
	c.Send(t, format, args...)

	response := c.Receive(t)
	if ok, _ := response.Lookup("ok").AsInt64OK(); ok != 1 || !response.Lookup("writeErrors").IsZero() {
		t.Fatalf("%.200s: %s", fmt.Sprintf(format, args...), response)
	}
	return response
}

// Hello greets the server, and sets ID.
func (c *MongoClient) Hello(t testing.TB) bson.Raw {
	t.Helper()
	response := c.Run(t, `{"hello": 1, "$db": "admin"}`)
	c.ID = response.Lookup("connectionId").AsInt64()
	return response
}

// LogIn authenticates as a user of the admin database.
func (c *MongoClient) LogIn(t testing.TB, a Account) {
	t.Helper()
	talk := kit.Must(scram.SHA256.NewClient(a.User, a.Password, ""))(t).NewConversation()
	command := `"saslStart": 1, "mechanism": "SCRAM-SHA-256", "options": {"skipEmptyExchange": true}`

	var challenge []byte
	for range 2 {
		proof := bson.Binary{Data: []byte(kit.Must(talk.Step(string(challenge)))(t))}
		payload := kit.Must(bson.MarshalExtJSON(bson.M{"payload": proof}, true, false))(t)
		_, challenge = c.Run(t, `{%s, "$db": "admin", %s`, command, payload[1:]).Lookup("payload").Binary()
		command = `"saslContinue": 1, "conversationId": 1`
	}
}
