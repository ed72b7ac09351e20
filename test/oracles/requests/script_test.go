// SPDX-License-Identifier: Apache-2.0

package requests

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
)

// script is what both ends do for one request.
type script struct {
	seed     uint64
	method   string
	request  message
	expect   bool // the client sends "Expect: 100-continue"
	patient  bool // it then waits a moment for the answer to that
	pauses   bool // it sends the second half of its body when the answer has begun
	consent  bool // the application sends 100 if asked
	hints    int  // responses with status 103
	timing   timing
	status   int
	response message
}

// timing says when the application answers.
type timing string

const (
	afterBody  timing = "after the body"
	aroundBody timing = "header before the body"
	beforeBody timing = "before the body"
	andCloses  timing = "at once, and closes"
	never      timing = "closes without an answer"
)

type framing string

const (
	byLength framing = "length"
	byChunks framing = "chunks"
	byClose  framing = "close"
)

// message is a request or a response.
type message struct {
	size, piece        int
	framing            framing
	bare               bool // without the usual header fields
	trailer, announced bool
	cut                bool // the sender leaves in the middle of the body
}

const (
	// hugeSize is more than all buffers on the way take.
	hugeSize = 24 << 20
	// heldSize is the longest body of known length that Curfew reads before it asks the application.
	heldSize = 64 << 10
)

// payload begins each body.
var payload = func() []byte {
	b := make([]byte, hugeSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
}()

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func newMessage(r *rand.Rand, framings ...framing) message {
	m := message{size: pick(r, 0, 2, 300, 4096, 60_000, heldSize+1, 300_000, 2<<20), piece: pick(r, 3000, 1<<14, 1<<20),
		framing: pick(r, framings...), bare: r.IntN(3) == 0}
	m.trailer = m.framing == byChunks && r.IntN(2) == 0
	m.announced = m.trailer && r.IntN(2) == 0
	m.cut = m.size > 0 && r.IntN(6) == 0
	return m
}

// newScript avoids the scripts whose result on a direct connection depends on a race.
func newScript(seed uint64) script {
	r := rand.New(rand.NewPCG(seed, 0))
	s := script{seed: seed, method: pick(r, "GET", "HEAD", "POST", "POST", "POST", "PUT", "PATCH", "DELETE"),
		request: newMessage(r, byLength, byChunks), response: newMessage(r, byLength, byChunks, byClose),
		timing: pick(r, afterBody, afterBody, afterBody, aroundBody, beforeBody, beforeBody, andCloses, andCloses, never),
		status: pick(r, 200, 200, 201, 204, 304, 307, 401, 413, 500), hints: pick(r, 0, 0, 0, 1, 2)}
	if s.method == http.MethodGet || s.method == http.MethodHead {
		s.request = message{framing: byLength, piece: 1, bare: s.request.bare}
	}
	if s.request.size > 0 && r.IntN(3) == 0 {
		s.expect, s.patient, s.consent = true, r.IntN(2) == 0, r.IntN(2) == 0
	}
	if s.timing == aroundBody {
		s.status = http.StatusOK // clients stop sending after a refusal
	}
	if s.timing == andCloses && s.request.size > 1<<20 {
		s.request.size = hugeSize
	}
	if s.timing != afterBody {
		s.request.cut, s.response.cut = false, false
		streamed := s.request.size > heldSize || s.request.size > 0 && s.request.framing == byChunks
		s.pauses = streamed && s.status != http.StatusNoContent && r.IntN(2) == 0
	}
	if s.timing == andCloses || s.response.cut && s.response.framing == byClose {
		s.response.size = min(s.response.size, 6000) // a reset drops what is not sent yet
	}
	return s
}

func (s script) hasBody() bool {
	return s.method != http.MethodHead && s.status != http.StatusNoContent && s.status != http.StatusNotModified
}

func (m message) fields() http.Header {
	if m.bare {
		return http.Header{}
	}
	return http.Header{"Content-Type": {"a/b"}, "User-Agent": {"c"}, "Accept-Encoding": {"br"}, "Twice": {"1", "", "2"}}
}

// fieldsOf returns the fields that must pass unchanged, or stay absent.
func fieldsOf(h http.Header) string {
	return fmt.Sprintf("%q", [][]string{h["Content-Type"], h["User-Agent"], h["Accept-Encoding"], h["Twice"]})
}

// header returns the end of an HTTP/1.1 header.
func (m message) header() (text string) {
	for name, values := range m.fields() {
		for _, value := range values {
			text += name + ": " + value + "\r\n"
		}
	}
	if m.announced {
		text += "Trailer: Sum\r\n"
	}
	return text + map[framing]string{byLength: fmt.Sprint("Content-Length: ", m.size),
		byChunks: "Transfer-Encoding: chunked", byClose: "Connection: close"}[m.framing] + "\r\n\r\n"
}

// writeBody writes the body with its framing, and calls halfway in its middle.
func (m message) writeBody(w io.Writer, halfway func()) (err error) {
	write := func(format string, args ...any) {
		if err == nil {
			_, err = fmt.Fprintf(w, format, args...)
		}
	}
	writeHalf := func(half []byte) {
		for piece := range slices.Chunk(half, m.piece) {
			if m.framing == byChunks {
				write("%x\r\n%s\r\n", len(piece), piece)
			} else {
				write("%s", piece)
			}
		}
	}
	writeHalf(payload[:m.size/2])
	if m.cut {
		return io.ErrUnexpectedEOF
	}
	halfway()
	writeHalf(payload[m.size/2 : m.size])
	if m.framing == byChunks && m.trailer {
		write("0\r\nSum: 7\r\n\r\n")
	} else if m.framing == byChunks {
		write("0\r\n\r\n")
	}
	return err
}
