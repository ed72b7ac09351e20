// SPDX-License-Identifier: Apache-2.0

package mongodb

import (
	"bytes"
	"encoding/binary"
	"slices"

	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"
)

// Each message starts with five 32-bit words: its size, its ID, the ID that it responds to, its opcode, and flags.
const (
	headerSize = 16
	prefixSize = 20 // with the flags

	checksumSize = 4
	// maxMessage is the server's maxMessageSizeBytes.
	maxMessage = 48_000_000
)

// Opcodes. Current drivers only use the legacy ones for their first hello.
const (
	opReply = 1
	opQuery = 2004
	opMsg   = 2013
)

// Flags of OP_MSG.
const (
	checksumPresent = 1 << 0
	moreToCome      = 1 << 1 // a request gets no response, or a response is followed by another
	exhaustAllowed  = 1 << 16
)

var (
	le          = binary.LittleEndian
	newDocument = bsoncore.NewDocumentBuilder
)

// message is a message, or at least its first prefixSize bytes.
type message []byte

func (m message) size() int      { return int(int32(le.Uint32(m))) }
func (m message) opcode() uint32 { return le.Uint32(m[12:]) }

func (m message) has(flag uint32) bool { return m.opcode() == opMsg && le.Uint32(m[16:])&flag != 0 }

// bodyOffset returns where the document of a response starts.
func (m message) bodyOffset() int {
	if m.opcode() == opReply {
		return prefixSize + 16 // after the cursor, its position, and the number of documents
	}
	return prefixSize + 1 // after the kind of the section
}

// body returns the document of a complete response, or nil if it has none.
func (m message) body() bsoncore.Document {
	body, _, ok := bsoncore.ReadDocument(m[min(m.bodyOffset(), len(m)):])
	if !ok {
		return nil
	}
	return body
}

// command returns the name of a request's command, which is the first key of its body. It returns nil if the request
// doesn't start with its body.
func (m message) command() []byte {
	rest := m[prefixSize:]
	lead := "\x00" // the kind of the section
	skip := 0
	if m.opcode() == opQuery {
		lead = "admin.$cmd\x00" // the namespace
		skip = 8                // two counts
	}

	keyOffset := len(lead) + skip + 5 // after the size of the document and the type of the element
	if len(rest) < keyOffset || string(rest[:len(lead)]) != lead {
		return nil
	}

	name, _, complete := bytes.Cut(rest[keyOffset:], []byte{0})
	if !complete {
		return nil
	}
	return name
}

// without returns a copy of a complete response that lacks a field, or nil if there's no such field.
func (m message) without(key string) message {
	fields, _ := m.body().Elements() // a malformed document has none
	isKey := func(e bsoncore.Element) bool { return e.Key() == key }
	if !slices.ContainsFunc(fields, isKey) {
		return nil
	}

	start, copied := bsoncore.AppendDocumentStart(slices.Clone(m[:m.bodyOffset()]))
	for _, field := range slices.DeleteFunc(fields, isKey) {
		copied = append(copied, field...)
	}
	copied, _ = bsoncore.AppendDocumentEnd(copied, start) // start is valid

	le.PutUint32(copied, uint32(len(copied)))
	if m.has(checksumPresent) {
		copied[headerSize] &^= checksumPresent
	}
	return copied
}

// newRequest returns the message for a command in the admin database, which a secondary also accepts.
func newRequest(command *bsoncore.DocumentBuilder) message {
	anyMember := newDocument().AppendString("mode", "nearest").Build()
	body := command.AppendString("$db", "admin").AppendDocument("$readPreference", anyMember).Build()

	m := append(make([]byte, prefixSize+1), body...)
	le.PutUint32(m, uint32(len(m)))
	le.PutUint32(m[12:], opMsg)
	return m
}

// hello returns the command that identifies the server. Unlike its newer name, isMaster works on every version.
func hello() *bsoncore.DocumentBuilder { return newDocument().AppendInt32("isMaster", 1) }

// lookup returns the zero value if a field is missing. Unlike Document.Lookup, it doesn't panic on a malformed parent.
func lookup(d bsoncore.Document, path ...string) (v bsoncore.Value) {
	for _, key := range path {
		v = d.Lookup(key)
		d, _ = v.DocumentOK()
	}
	return v
}

func stringAt(d bsoncore.Document, path ...string) string {
	text, _ := lookup(d, path...).StringValueOK()
	return text
}

// numberAt returns 0 if there's no number.
func numberAt(d bsoncore.Document, path ...string) int64 {
	n, _ := lookup(d, path...).AsInt64OK()
	return n
}
