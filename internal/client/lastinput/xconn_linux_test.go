// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"bytes"
	"io"
	"slices"
	"testing"
	"time"
)

// replay asks a server that sends these bytes.
func replay(answers []byte) (time.Duration, error) {
	conn := struct {
		io.Reader
		io.Writer
	}{bytes.NewReader(answers), io.Discard}
	return idleTime(&xConn{conn: conn}, nil)
}

// message returns a reply, an error or an event whose other bytes are zeros.
func message(set map[int]byte) []byte {
	m := make([]byte, xHeaderSize)
	for offset, value := range set {
		m[offset] = value
	}
	return m
}

var (
	accepted     = slices.Concat(words(1, 11, 0, 9), make([]byte, 36))
	absent       = message(map[int]byte{0: 1})
	present      = message(map[int]byte{0: 1, 8: 1, 9: 140})
	mappingEvent = message(map[int]byte{0: 34, 4: 1})
	idle200      = message(map[int]byte{0: 1, 16: 200})
	conversation = slices.Concat(accepted, absent, mappingEvent, absent, present, idle200)
)

func TestOnlyWholeConversationGivesAnAge(t *testing.T) {
	if age, err := replay(conversation); err != nil || age != 200*time.Millisecond {
		t.Errorf("got %v, %v", age, err)
	}

	for size := range conversation {
		if age, err := replay(conversation[:size]); err != errNoAnswer {
			t.Errorf("after %d bytes: got %v, %v", size, age, err)
		}
	}

	failure := message(nil)
	if age, err := replay(slices.Concat(accepted, absent, absent, present, failure)); err != errNoAnswer {
		t.Errorf("after an error: got %v, %v", age, err)
	}
}

// The Xwayland of Debian 12 is too old for this extension.
func TestXwaylandExtension(t *testing.T) {
	if age, err := replay(slices.Concat(accepted, present, present, idle200)); err != errWayland {
		t.Errorf("got %v, %v", age, err)
	}
}

func FuzzXServer(f *testing.F) {
	f.Add(conversation)
	f.Add(slices.Concat(accepted, absent, present, message(map[int]byte{0: 1, 4: 1, 18: 1}), words(0, 0), absent))
	f.Fuzz(func(t *testing.T, answers []byte) {
		if age, _ := replay(answers); age < 0 {
			t.Errorf("the age is %v", age)
		}
	})
}

// entry returns an entry of an authority file.
func entry(family int, fields ...string) []byte {
	encoded := []byte{byte(family >> 8), byte(family)}
	for _, field := range fields {
		encoded = append(append(encoded, 0, byte(len(field))), field...)
	}
	return encoded
}

func TestParseAuthority(t *testing.T) {
	others := slices.Concat(entry(256, "server", "0", cookieName, "host"), entry(256, "laptop", "1", cookieName, "one"),
		entry(0, "laptop", "0", cookieName, "family"), entry(256, "laptop", "0", "XDM-AUTHORIZATION-1", "kind"))
	for want, last := range map[string][]byte{
		"exact":       entry(256, "laptop", "0", cookieName, "exact"),
		"any display": entry(256, "laptop", "", cookieName, "any display"),
		"any host":    entry(65535, "", "0", cookieName, "any host"),
		"":            entry(256, "laptop", "0", cookieName, "cut off")[:35],
	} {
		if got := parseAuthority(slices.Concat(others, last), "laptop", "0"); string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func FuzzParseAuthority(f *testing.F) {
	f.Add(entry(256, "laptop", "0", cookieName, "secret"))
	f.Fuzz(func(t *testing.T, entries []byte) {
		if cookie := parseAuthority(entries, "laptop", "0"); !bytes.Contains(entries, cookie) {
			t.Errorf("the file has no cookie %q", cookie)
		}
	})
}
