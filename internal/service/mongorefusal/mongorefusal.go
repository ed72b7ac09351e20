// SPDX-License-Identifier: Apache-2.0

// Package mongorefusal builds the error with which the agent or a local port responds to a MongoDB client.
package mongorefusal

import "encoding/binary"

// HeaderSize is the size of the header that starts each message.
const HeaderSize = 16

const (
	opReply = 1
	opQuery = 2004
	opMsg   = 2013

	// unauthorized is an error code that drivers report without retrying the command.
	unauthorized = 13
)

var le = binary.LittleEndian

// Message returns the response to the request with a header, which must have at least HeaderSize bytes.
func Message(header []byte, text string) []byte {
	// Drivers send their first hello as a legacy query, and expect a legacy reply.
	opcode, prefix := uint32(opMsg), make([]byte, 5) // flags, and the kind of the section
	if le.Uint32(header[12:]) == opQuery {
		opcode = opReply
		prefix = le.AppendUint32(make([]byte, 16), 1) // flags, cursor, position, and one document
	}

	fields := le.AppendUint64([]byte("\x01ok\x00"), 0)
	fields = le.AppendUint32(append(fields, "\x10code\x00"...), unauthorized)
	fields = le.AppendUint32(append(fields, "\x02errmsg\x00"...), uint32(len(text)+1))
	fields = append(fields, text+"\x00\x00"...) // the ends of the string and of the document
	documentSize := 4 + len(fields)

	message := le.AppendUint32(nil, uint32(HeaderSize+len(prefix)+documentSize))
	message = le.AppendUint32(message, 0)
	message = append(message, header[4:8]...) // responseTo
	message = le.AppendUint32(message, opcode)
	message = le.AppendUint32(append(message, prefix...), uint32(documentSize))
	return append(message, fields...)
}
