// SPDX-License-Identifier: Apache-2.0

// Package sshrefusal tells an SSH client why it was refused. The protocol allows this in cleartext, before the key
// exchange (RFC 4253, sections 4.2, 6, and 11.1).
package sshrefusal

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/curfew-proxy/curfew/internal/util/listing"
)

const (
	version        = "SSH-2.0-Curfew\r\n"
	msgDisconnect  = 1
	hostNotAllowed = 1 // OpenSSH hides the text of some other codes
	blockSize      = 8
	minPadding     = 4
)

// IsClient reports whether the first bytes of a stream are those of SSH.
func IsClient(first []byte) bool { return bytes.HasPrefix(first, []byte("SSH-")) }

// Message returns all that a server sends to refuse a client. Afterwards, read what the client sends: it gives up
// without a word if a write fails. A text with a hint must come from listing.FitLine, or its end can be lost.
func Message(text string) []byte {
	text, _ = listing.FitLine(text, "")
	payload := binary.BigEndian.AppendUint32([]byte{msgDisconnect}, hostNotAllowed)
	payload = binary.BigEndian.AppendUint32(payload, uint32(len(text)))
	payload = append(payload, text...)
	payload = binary.BigEndian.AppendUint32(payload, 0) // no language

	padding := minPadding
	for (4+1+len(payload)+padding)%blockSize != 0 {
		padding++
	}
	header := binary.BigEndian.AppendUint32([]byte(version), uint32(1+len(payload)+padding))
	return slices.Concat(header, []byte{byte(padding)}, payload, make([]byte, padding))
}
