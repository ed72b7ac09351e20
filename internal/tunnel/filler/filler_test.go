// SPDX-License-Identifier: Apache-2.0

package filler

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"
)

// pieces is a connection whose reads return at most size bytes.
type pieces struct {
	net.Conn
	from io.Reader
	size int
}

func (c pieces) Read(p []byte) (int, error) { return c.from.Read(p[:min(len(p), c.size)]) }

// withoutFillers is the model of Strip.
func withoutFillers(stream []byte) (kept []byte) {
	for len(stream) >= 5 {
		n := min(5+int(stream[3])*256+int(stream[4]), len(stream))
		if !bytes.HasPrefix(stream, []byte{23, 3, 3, 0, 17}) {
			kept = append(kept, stream[:n]...)
		}
		stream = stream[n:]
	}
	return kept
}

func FuzzStrip(f *testing.F) {
	const short = "\x17\x03\x03\x00\x02ab"
	const likeFiller = "\x17\x03\x03\x00\x16" + Record
	long := "\x17\x03\x03\x01\x01" + strings.Repeat("x", 257)
	for size := range byte(40) {
		f.Add([]byte(Record+short+strings.Repeat(Record, 20)+likeFiller+long+Record+short+Record[:3]), size)
	}

	f.Fuzz(func(t *testing.T, stream []byte, size byte) {
		conn := Strip(pieces{from: bytes.NewReader(stream), size: int(size) + 1})

		var got bytes.Buffer
		_, err := got.ReadFrom(conn)
		if want := withoutFillers(stream); err != nil || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("got %q and %v, want %q", &got, err, want)
		}
	})
}
