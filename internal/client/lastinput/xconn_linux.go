// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"cmp"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"slices"
)

const (
	xHeaderSize = 32      // of every reply, error and event
	xMaxSize    = 1 << 20 // far above any reply that is needed here
	cookieName  = "MIT-MAGIC-COOKIE-1"
)

// xConn speaks as much of the X Window System Protocol as it takes to ask a question. It selects no events, so the
// server sends it no input.
//
// The library jezek/xgb does not fit: it either dials itself, and then waits for ever for a server that hangs, or
// takes a connection, and then misses the display's cookie.
type xConn struct {
	conn io.ReadWriter
	err  error // the first failure; from then on, nothing is sent and all replies are zeros
}

// setUp opens the conversation, and returns the ID of the first screen's root window. The cookie may be nil.
func (x *xConn) setUp(cookie []byte) (root []byte) {
	var name []byte
	if cookie != nil {
		name = []byte(cookieName)
	}
	const littleEndian, majorVersion = 'l', 11
	x.write(slices.Concat(words(littleEndian, majorVersion, 0, len(name), len(cookie), 0), pad(name), pad(cookie)))

	const success = 1
	header := x.read(8)
	if x.err == nil && header[0] != success {
		x.err = errRefused
	}
	setup := x.read(4 * int(binary.LittleEndian.Uint16(header[6:])))

	// The screens follow a fixed part, the vendor's name and the pixmap formats.
	const fixedSize, formatSize = 32, 8
	if len(setup) >= fixedSize {
		vendorSize := int(binary.LittleEndian.Uint16(setup[16:]))
		screens := fixedSize + (vendorSize+3)&^3 + formatSize*int(setup[21])
		if len(setup) >= screens+4 {
			return setup[screens : screens+4]
		}
	}
	x.err = cmp.Or(x.err, errNoAnswer)
	return nil
}

// queryExtension returns the major opcode of an extension.
func (x *xConn) queryExtension(name string) (opcode byte, present bool) {
	const queryExtension = 98
	reply := x.request(queryExtension, 0, words(len(name), 0), []byte(name))
	return reply[9], reply[8] != 0
}

// request sends a request and returns its whole reply, which has at least xHeaderSize bytes.
func (x *xConn) request(major, minor byte, fields ...[]byte) []byte {
	body := pad(slices.Concat(fields...))
	x.write(slices.Concat([]byte{major, minor}, words(1+len(body)/4), body))

	const kindError, kindReply = 0, 1
	for x.err == nil {
		header := x.read(xHeaderSize)
		further := binary.LittleEndian.Uint32(header[4:])
		switch {
		case header[0] == kindReply && further <= xMaxSize/4:
			return append(header, x.read(4*int(further))...)
		case header[0] == kindReply || header[0] == kindError:
			x.err = errNoAnswer
		}
		// Anything else is an event that all clients get, such as MappingNotify.
	}
	return make([]byte, xHeaderSize)
}

func (x *xConn) write(message []byte) {
	if x.err != nil {
		return
	}
	if _, err := x.conn.Write(message); err != nil {
		x.err = errNoAnswer
	}
}

// read returns size bytes, which are zeros after a failure.
func (x *xConn) read(size int) []byte {
	message := make([]byte, size)
	if x.err != nil {
		return message
	}
	if _, err := io.ReadFull(x.conn, message); err != nil {
		x.err = errNoAnswer
		clear(message)
	}
	return message
}

// words encodes numbers of 16 bits.
func words(numbers ...int) (encoded []byte) {
	for _, n := range numbers {
		encoded = binary.LittleEndian.AppendUint16(encoded, uint16(n))
	}
	return encoded
}

// pad returns a copy of b whose length is a multiple of four.
func pad(b []byte) []byte { return slices.Concat(b, make([]byte, -len(b)&3)) }

// findCookie returns the secret for a local display from an authority file, by default ~/.Xauthority. Without one it
// returns nil: many servers also admit their user's programs by their user ID.
func findCookie(file, number string) []byte {
	entries, _ := os.ReadFile(cmp.Or(file, filepath.Join(os.Getenv("HOME"), ".Xauthority")))
	hostname, _ := os.Hostname()
	return parseAuthority(entries, hostname, number)
}

// parseAuthority returns the first cookie for a display from the content of an authority file, or nil.
func parseAuthority(entries []byte, hostname, number string) []byte {
	const familyLocal, familyWild = 256, 65535
	for len(entries) >= 2 {
		family := binary.BigEndian.Uint16(entries)
		entries = entries[2:]

		var address, display, name, cookie string
		for _, field := range []*string{&address, &display, &name, &cookie} {
			if len(entries) < 2 {
				return nil
			}
			end := 2 + int(binary.BigEndian.Uint16(entries))
			if len(entries) < end {
				return nil
			}
			*field = string(entries[2:end])
			entries = entries[end:]
		}

		isThisHost := family == familyWild || (family == familyLocal && address == hostname)
		isThisDisplay := display == "" || display == number
		if isThisHost && isThisDisplay && name == cookieName {
			return []byte(cookie)
		}
	}
	return nil
}
