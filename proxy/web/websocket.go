// SPDX-License-Identifier: Apache-2.0

package web

import (
	"bytes"
	"encoding/binary"
)

// frames follows what an application sends after "101 Switching Protocols": the HTTP header, and then websocket frames (RFC 6455, section
// 5.2). With header set, it follows the frames of either side.
type frames struct {
	header bool // the HTTP header is complete
	tail   []byte
	head   [10]byte // of a frame, without the mask
	have   int
	left   uint64 // bytes of the mask and the payload to come
	mask   [maskLength]byte
}

// messagePart is a piece of a message's payload, as it is on the wire.
type messagePart struct {
	data   []byte
	mask   [maskLength]byte // zero without one
	offset uint64           // of data in the payload of its frame
}

// byteAt returns a byte of data without the mask.
func (p messagePart) byteAt(i int) byte { return p.data[i] ^ p.mask[(p.offset+uint64(i))%maskLength] }

var endOfHeader = []byte("\r\n\r\n")

// follow takes the next bytes. It reports whether some of them belong to a message, and not to a control frame.
func (f *frames) follow(p []byte) (message bool) { return f.followParts(p, func(messagePart) {}) }

// followParts is follow that also passes the payload of messages to visit.
func (f *frames) followParts(p []byte, visit func(messagePart)) (message bool) {
	if !f.header {
		f.tail = append(f.tail, p...)
		end := bytes.Index(f.tail, endOfHeader)
		if end < 0 {
			f.tail = f.tail[max(0, len(f.tail)-len(endOfHeader)):]
			return false
		}
		p, f.tail, f.header = f.tail[end+len(endOfHeader):], nil, true
	}
	for len(p) > 0 {
		if f.left > 0 && f.left > f.payload() { // within the mask
			f.mask[maskLength-(f.left-f.payload())] = p[0]
			f.left--
			p, message = p[1:], message || f.head[0]&controlFrame == 0
			continue
		}
		if f.left > 0 {
			n := min(uint64(len(p)), f.left)
			if f.head[0]&controlFrame == 0 {
				visit(messagePart{data: p[:n], mask: f.mask, offset: f.payload() - f.left})
			}
			f.left -= n
			p, message = p[n:], message || f.head[0]&controlFrame == 0
			continue
		}
		n := copy(f.head[f.have:f.headLength()], p)
		f.have += n
		p, message = p[n:], message || f.head[0]&controlFrame == 0
		if f.have == f.headLength() {
			f.left, f.have = f.payload(), 0
			f.mask = [maskLength]byte{}
			if f.head[1]&masked != 0 {
				f.left += maskLength
			}
		}
	}
	return message
}

// headLength returns the length of the present frame's header, as far as it is known.
func (f *frames) headLength() int {
	switch {
	case f.have < 2 || f.head[1]&0x7f < 126:
		return 2
	case f.head[1]&0x7f == 126:
		return 4
	}
	return 10
}

func (f *frames) payload() uint64 {
	switch n := f.head[1] & 0x7f; n {
	case 126:
		return uint64(binary.BigEndian.Uint16(f.head[2:]))
	case 127:
		return binary.BigEndian.Uint64(f.head[2:])
	default:
		return uint64(n)
	}
}

// between reports whether a frame can be added.
func (f *frames) between() bool { return f.header && f.have == 0 && f.left == 0 }

const (
	controlFrame    = 0x08 // in the first byte
	masked          = 0x80 // in the second byte
	maskLength      = 4
	closeFrame      = 0x88
	policyViolation = 1008 // RFC 6455, section 7.4.1
	maxCloseReason  = 123
)

// closeMessage returns the frame that ends a websocket. Browsers give its reason to the application's script.
func closeMessage(reason string) []byte {
	for len(reason) > maxCloseReason {
		r := []rune(reason)
		reason = string(r[:len(r)-1])
	}
	return append(binary.BigEndian.AppendUint16([]byte{closeFrame, byte(2 + len(reason))}, policyViolation), reason...)
}
