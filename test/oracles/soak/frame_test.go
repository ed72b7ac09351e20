// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"strconv"
	"testing"
)

// frame is the unit of all payload. On the wire it is a line: "soak: CONNECTION NUMBER SENT FILLING CHECKSUM".
type frame struct {
	connection int
	number     int    // from 0 in each direction
	sent       moment // just before the write, so never later than the real time
}

const frameMark = "soak: "

// encode returns the line of a frame. Most lines are short, and some need several TLS records.
func (f frame) encode() []byte {
	size := 1 + rand.N(400)
	if rand.N(100) == 0 {
		size = 40_000
	}
	line := fmt.Appendf(nil, "%s%d %d %d ", frameMark, f.connection, f.number, int64(f.sent))
	for range size {
		line = append(line, 'a'+rand.N[byte](26))
	}
	return append(line, checksum(line)...)
}

func checksum(b []byte) string { return fmt.Sprintf(" %08x\n", crc32.ChecksumIEEE(b)) }

// decodeFrame reads a line with its newline.
func decodeFrame(line []byte) (frame, error) {
	body := line[:max(bytes.LastIndexByte(line, ' '), 0)]
	fields := bytes.Fields(body)
	if len(fields) != 5 || string(line[len(body):]) != checksum(body) {
		return frame{}, fmt.Errorf("a frame of %d bytes has a wrong checksum: %.60q", len(line), line)
	}
	var numbers [3]int64
	for i := range numbers {
		numbers[i], _ = strconv.ParseInt(string(fields[i+1]), 10, 64) // the checksum covers them
	}
	return frame{int(numbers[0]), int(numbers[1]), moment(numbers[2])}, nil
}

// frameFinder is a writer that finds the lines of frames among the messages of another protocol.
type frameFinder struct {
	found func(line []byte)
	rest  []byte
}

func (s *frameFinder) Write(p []byte) (int, error) {
	s.rest = append(s.rest, p...)
	for {
		start := bytes.Index(s.rest, []byte(frameMark))
		if start < 0 {
			s.rest = s.rest[max(len(s.rest)-len(frameMark), 0):]
			return len(p), nil
		}
		length := bytes.IndexByte(s.rest[start:], '\n') + 1
		if length == 0 {
			return len(p), nil
		}
		s.found(s.rest[start : start+length])
		s.rest = s.rest[start+length:]
	}
}

func TestEachWrongByteOfAFrameIsNoticed(t *testing.T) {
	want := frame{connection: 7, number: 3, sent: 12345}
	line := want.encode()
	if got, err := decodeFrame(line); got != want || err != nil {
		t.Fatalf("got %+v, %v", got, err)
	}
	for i := range min(len(line), 500) {
		changed := bytes.Clone(line)
		changed[i] ^= 1
		if _, err := decodeFrame(changed); err == nil {
			t.Errorf("a change of byte %d passes", i)
		}
	}
}

func TestFramesAreFoundAcrossWrites(t *testing.T) {
	line, found := frame{}.encode(), 0
	finder := frameFinder{found: func(got []byte) {
		if found++; !bytes.Equal(got, line) {
			t.Errorf("found %.60q", got)
		}
	}}
	for _, b := range fmt.Appendf(nil, "so\n\x00%sD\x00s%s", line, line) {
		_, _ = finder.Write([]byte{b}) // it never fails
	}
	if found != 2 {
		t.Errorf("found %d frames", found)
	}
}
