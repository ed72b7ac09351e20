// SPDX-License-Identifier: Apache-2.0

package mongodb

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

func document(extendedJSON string) []byte {
	var raw bson.Raw
	if err := bson.UnmarshalExtJSON([]byte(extendedJSON), false, &raw); err != nil {
		panic(err)
	}
	return raw
}

func frame(opcode, flags uint32, rest string) string {
	var m []byte
	for _, word := range []uint32{uint32(prefixSize + len(rest)), 7, 0, opcode, flags} {
		m = le.AppendUint32(m, word)
	}
	return string(m) + rest
}

func msg(flags uint32, body string) string { return frame(opMsg, flags, "\x00"+string(document(body))) }

func query(namespace, body string) string {
	return frame(opQuery, 0, namespace+"\x00"+strings.Repeat("\x00", 8)+string(document(body)))
}

func reply(body string) string {
	return frame(opReply, 0, strings.Repeat("\x00", 16)+string(document(body)))
}

const identity = `"connectionId": 42, "topologyVersion": {"processId": {"$oid": "0000100000000000000000aa"}}, "ok": 1`

var (
	helloRequest  = query("admin.$cmd", `{"isMaster": 1}`)
	helloResponse = reply(`{` + identity + `}`)

	success    = msg(0, `{"ok": 1}`)
	deletion   = msg(0, `{"delete": "orders"}`)
	nextBatch  = msg(0, `{"getMore": 1}`)
	emptyBatch = msg(0, `{"cursor": {"nextBatch": []}, "ok": 1}`)
	fullBatch  = msg(0, `{"cursor": {"nextBatch": [{}]}, "ok": 1}`)
	large      = msg(0, `{"insert": "`+strings.Repeat("x", maxInspected)+`"}`)
)

// greeted returns a conversation that begins with a handshake.
func greeted(turns ...string) []string {
	return append([]string{">" + helloRequest, "<" + helloResponse}, turns...)
}

var cases = map[string]wiretest.Case{
	"handshake": {Turns: greeted()},
	"heartbeat": {Turns: greeted(">"+msg(exhaustAllowed, `{"hello": 1}`), "<"+msg(moreToCome, `{"ok": 1}`))},
	"ping":      {Turns: greeted(">" + msg(0, `{"ping": 1}`))},
	"login":     {Turns: greeted(">" + msg(0, `{"saslStart": 1}`))},
	"write":     {Turns: greeted(">" + deletion), State: wire.Busy, Running: 1, Use: wire.Work},
	"finished":  {Turns: greeted(">"+deletion, "<"+success), Use: wire.Work},
	"large":     {Turns: greeted(">"+large, "<"+large), Use: wire.Work},

	"response under way": {Turns: greeted(">"+deletion, "<"+large[:100]), State: wire.Busy, Use: wire.Work},
	"pipeline": {Turns: greeted(">" + deletion + deletion),
		State: wire.Busy, Running: 1, Use: wire.Work, Held: deletion},
	"pipeline behind a ping": {Turns: greeted(">" + msg(0, `{"ping": 1}`) + deletion), Held: deletion},
	"name that starts like a heartbeat": {Turns: greeted(">" + msg(0, `{"pingAll": 1}`)),
		State: wire.Busy, Running: 1, Use: wire.Work},
	"documents before the body": {Turns: greeted(">" + frame(opMsg, 0, "\x01"+string(document(`{"ping": 1}`)))),
		State: wire.Busy, Running: 1, Use: wire.Work},
	"legacy query of a collection": {Turns: greeted(">" + query("shop.order", `{"hello": 1}`)),
		State: wire.Busy, Running: 1, Use: wire.Work},

	"first getMore":      {Turns: greeted(">" + nextBatch), State: wire.Busy, Running: 1, Use: wire.Work},
	"idle change stream": {Turns: greeted(">"+nextBatch, "<"+emptyBatch, ">"+nextBatch), Running: 1},
	"still no change":    {Turns: greeted(">"+nextBatch, "<"+emptyBatch, ">"+nextBatch, "<"+emptyBatch)},
	"a change":           {Turns: greeted(">"+nextBatch, "<"+emptyBatch, ">"+nextBatch, "<"+fullBatch), Use: wire.Work},
	"getMore of another cursor": {Turns: greeted(">"+nextBatch, "<"+emptyBatch, ">"+deletion, "<"+success, ">"+nextBatch),
		State: wire.Busy, Running: 1, Use: wire.Work},
	"exhaust cursor": {Turns: greeted(">"+nextBatch, "<"+msg(moreToCome, `{"ok": 1}`)),
		State: wire.Busy, Running: 1, Use: wire.Work},

	"own TLS": {Turns: []string{">\x16\x03\x01" + strings.Repeat("x", 40), "<\x16"}, State: wire.Unknown, Running: 1},
}

func newTracker() wire.Tracker { return new(tracker) }

func TestTracker(t *testing.T) { wiretest.Run(t, newTracker, cases) }

func TestOrdinaryRequestsAllocateNothing(t *testing.T) {
	wiretest.NoAllocations(t, play(1, greeted()...).Tracker, deletion, success)
}

func play(pieceSize int, turns ...string) *wiretest.Relay {
	r := &wiretest.Relay{Tracker: newTracker()}
	for _, turn := range turns {
		r.Send(turn, pieceSize)
	}
	return r
}

var rewrites = map[string]struct {
	turns              []string
	toServer, toClient string
}{
	"unacknowledged writes run one at a time": {
		greeted(">"+strings.Repeat(msg(moreToCome|exhaustAllowed, `{"delete": "orders"}`), 3), "<"+success),
		helloRequest + deletion + deletion, helloResponse},
	"their checksum is removed": {
		greeted(">"+frame(opMsg, moreToCome|checksumPresent, deletion[prefixSize:]+"CRC!")+deletion, "<"+large, "<"+success),
		helloRequest + deletion + deletion, helloResponse + success},
	"compression isn't offered": {
		[]string{">" + helloRequest, "<" + reply(`{"compression": ["zlib"], `+identity+`}`)},
		helloRequest, helloResponse},
	"nor with a checksum": {
		[]string{">" + helloRequest, "<" + frame(opMsg, checksumPresent, msg(0, `{"compression": [], "ok": 1}`)[prefixSize:]+"CRC!")},
		helloRequest, success},
	"a missing hello is added": {
		[]string{">" + deletion, "<" + helloResponse, "<" + success},
		string(newRequest(hello())) + deletion, success},
	"also after one that failed": {
		[]string{">" + helloRequest + deletion, "<" + reply(`{"ok": 0}`), "<" + helloResponse},
		helloRequest + string(newRequest(hello())) + deletion, reply(`{"ok": 0}`)},
}

func TestRewrites(t *testing.T) {
	for name, tc := range rewrites {
		for _, size := range []int{1, 7, 1 << 20} {
			r := play(size, tc.turns...)
			if r.Err != nil || string(r.ToServer) != tc.toServer || string(r.ToClient) != tc.toClient {
				t.Errorf("%s, in pieces of %d: the server got %q, and the client %q: %v", name, size, r.ToServer, r.ToClient, r.Err)
			}
		}
	}
}

func TestInvalidMessagesEndTheConnection(t *testing.T) {
	withSize := func(m string, size uint32) string { return string(le.AppendUint32(nil, size)) + m[4:] }
	for name, turns := range map[string][]string{
		"compressed":       greeted(">" + frame(2012, 0, "compressed")),
		"legacy delete":    greeted(">" + frame(2006, 0, "shop.orders")),
		"late TLS":         greeted(">\x16\x03\x01" + strings.Repeat("x", 40)),
		"HTTP":             {">GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"},
		"too small":        {">" + withSize(deletion, prefixSize)},
		"too large":        {">" + withSize(deletion, maxMessage+1)},
		"negative":         {">" + withSize(deletion, 1<<31)},
		"unasked response": greeted("<" + success),
		"huge hello":       {">" + helloRequest, "<" + withSize(helloResponse, maxHello+1)},
		"not the primary":  greeted(">"+msg(moreToCome, `{"delete": "orders"}`), "<"+msg(0, `{"ok": 0, "code": 10107}`)),
	} {
		if play(1, turns...).Err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func TestStreamStaysOpenWhereItsEndCouldDoHarm(t *testing.T) {
	inTransaction := msg(0, `{"find": "orders", "autocommit": false}`)
	clientHello := ">\x16\x03\x01" + strings.Repeat("x", 40)

	for name, tc := range map[string]struct {
		turns []string
		want  bool
	}{
		"plain read":           {greeted(">" + msg(0, `{"find": "orders"}`)), false},
		"transaction":          {greeted(">" + inTransaction), true},
		"idle transaction":     {greeted(">"+inTransaction, "<"+success), false},
		"too large to tell":    {greeted(">" + large), true},
		"mongos":               {[]string{">" + helloRequest, "<" + reply(`{"msg": "isdbgrid", `+identity+`}`), ">" + deletion}, true},
		"own TLS":              {[]string{clientHello}, true},
		"own TLS, and replied": {[]string{clientHello, "<x"}, false},
	} {
		if got := play(5, tc.turns...).Tracker.(wire.Interruptible).MustStayOpen(); got != tc.want {
			t.Errorf("%s: MustStayOpen is %t", name, got)
		}
	}
}

func TestGoodbyeRespondsToThePendingRequest(t *testing.T) {
	notice := wire.Notice{Message: "killed", Hint: "Sign in."}
	for opcode, turns := range map[uint32][]string{opReply: {">" + helloRequest}, opMsg: greeted(">" + deletion)} {
		m := message(play(1, turns...).Goodbye(notice))
		isResponse := m.size() == len(m) && m.opcode() == opcode && le.Uint32(m[8:]) == 7
		if body := m.body(); !isResponse || body.Validate() != nil || stringAt(body, "errmsg") != "killed. Sign in." {
			t.Errorf("opcode %d: %q", opcode, m)
		}
	}

	for name, turns := range map[string][]string{
		"idle":           greeted(),
		"unacknowledged": greeted(">" + msg(moreToCome, `{"delete": "orders"}`)),
		"mid-response":   greeted(">"+deletion, "<"+large[:100]),
	} {
		if m := play(1, turns...).Goodbye(notice); m != nil {
			t.Errorf("%s: %q", name, m)
		}
	}
}

func TestCheckServer(t *testing.T) {
	const process = `"topologyVersion": {"processId": {"$oid": "%"}}`
	hello := func(id, more string) []byte { return document(`{` + strings.Replace(process, "%", id, 1) + more + `}`) }
	backend := wire.Backend{Server: "0000100000000000000000aa a:1", LoggedIn: 0x2000}

	for name, tc := range map[string]struct {
		hello []byte
		want  error
	}{
		"same":           {hello("0000100000000000000000aa", `, "me": "a:1"`), nil},
		"restarted":      {hello("0000300000000000000000bb", `, "me": "a:1"`), errRestarted},
		"another member": {hello("0000300000000000000000bb", `, "me": "b:1"`), wire.ErrOtherServer},
		"older process":  {hello("00001fff00000000000000bb", `, "me": "a:1"`), wire.ErrOtherServer},
		"no identity":    {document(`{"ok": 1}`), wire.ErrOtherServer},
		"mongos":         {hello("0000100000000000000000aa", `, "msg": "isdbgrid"`), errRouter},
	} {
		if got := checkServer(tc.hello, backend); !errors.Is(got, tc.want) {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

// FuzzTracker checks that any conversation gives the same result in any pieces, and that the server never has more
// than one request to respond to.
func FuzzTracker(f *testing.F) {
	const separator = "\xf0\xf1"
	addSeed := func(turns []string) {
		if seed := strings.Join(turns, separator); len(seed) < maxInspected {
			f.Add(seed, uint8(5))
		}
	}
	for _, tc := range cases {
		addSeed(tc.Turns)
	}
	for _, tc := range rewrites {
		addSeed(tc.turns)
	}

	f.Fuzz(func(t *testing.T, conversation string, size uint8) {
		turns := slices.DeleteFunc(strings.Split(conversation, separator), func(turn string) bool { return turn == "" })
		whole, pieces := play(1<<20, turns...), play(int(size)+1, turns...)
		if whole.Err != nil || pieces.Err != nil {
			return
		}

		if !bytes.Equal(whole.ToServer, pieces.ToServer) || !bytes.Equal(whole.ToClient, pieces.ToClient) {
			t.Fatal("the result depends on the pieces")
		}
		if n, cancel := whole.Running(); n > 0 && cancel == nil {
			t.Fatal("an operation has no cancel")
		}
		if m := message(whole.Goodbye(wire.Notice{})); m != nil && m.body().Validate() != nil {
			t.Fatalf("invalid disconnect message %q", m)
		}
		if whole.State() == wire.Unknown {
			return
		}

		var fromServer []byte
		for _, turn := range turns {
			if turn[0] != '>' {
				fromServer = append(fromServer, turn[1:]...)
			}
		}
		requests, responses := split(whole.ToServer), split(fromServer)
		isUnacknowledged := func(m message) bool { return m.has(moreToCome) }
		if len(requests) > len(responses)+1 || slices.ContainsFunc(requests, isUnacknowledged) {
			t.Fatalf("the server got %q, and sent %d responses", requests, len(responses))
		}
	})
}

// split returns the beginnings of the messages in a stream.
func split(stream message) (messages []message) {
	for len(stream) >= prefixSize && stream.size() >= prefixSize {
		messages = append(messages, stream[:prefixSize])
		stream = stream[min(stream.size(), len(stream)):]
	}
	return messages
}
