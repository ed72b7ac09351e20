// SPDX-License-Identifier: Apache-2.0

package proxyheader

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
)

const addresses4 = "\x0a\x00\x00\x09\x0a\x00\x00\x01\x03\xe8\x01\xbb" // 10.0.0.9:1000 to 10.0.0.1:443

func v2(command, family byte, body string) string {
	return signatureV2 + string([]byte{command, family, byte(len(body) >> 8), byte(len(body))}) + body
}

// valid has headers with their sources; "": no client.
var valid = map[string]string{
	"PROXY TCP4 10.0.0.9 10.0.0.1 1000 443\r\n":       "10.0.0.9:1000",
	"PROXY TCP6 fd00::9 fd00::1 1000 443\r\n":         "[fd00::9]:1000",
	"PROXY TCP6 ::ffff:10.0.0.9 fd00::1 1000 443\r\n": "10.0.0.9:1000",
	"PROXY TCP4 0.0.0.0 10.0.0.1 1000 443\r\n":        "",
	"PROXY UNKNOWN\r\n":                               "",
	v2(0x21, 0x11, addresses4):                        "10.0.0.9:1000",
	v2(0x21, 0x11, addresses4+"\x05\x00\x02id"):       "10.0.0.9:1000",
	v2(0x20, 0x00, ""):                                "",
	v2(0x20, 0x11, addresses4):                        "", // LOCAL
	v2(0x21, 0x12, addresses4):                        "", // UDP
}

func TestValidHeaders(t *testing.T) {
	for header, source := range valid {
		want, _ := netip.ParseAddrPort(source) // "" gives none
		if h, size, err := parse([]byte(header + "payload\r\n")); err != nil || size != len(header) || h.Source != want {
			t.Errorf("%q: %v, %d bytes, %v", header, h, size, err)
		}
		for n := range len(header) {
			if _, _, err := parse([]byte(header[:n])); err != errIncomplete {
				t.Errorf("%q: %v", header[:n], err)
			}
		}
	}
}

func TestOtherBeginnings(t *testing.T) {
	for input, want := range map[string]error{
		"\x16\x03\x01":    ErrNone,
		"POST / HTTP/1.1": ErrNone,
		"PROPFIND /":      ErrNone,

		"PROXY TCP4 10.0.0.9 10.0.0.1 1000\r\n":        ErrInvalid,
		"PROXY " + strings.Repeat("x", maxSizeV1):      ErrInvalid,
		v2(0x21, 0x11, "short"):                        ErrInvalid,
		v2(0x31, 0x11, addresses4):                     ErrInvalid,
		v2(0x21, 0x11, strings.Repeat("x", 4081))[:16]: ErrInvalid,
	} {
		if _, _, err := parse([]byte(input)); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", input, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for header := range valid {
		f.Add([]byte(header))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		h, size, err := parse(b)
		if err == nil && (!Begins(b) || size > min(len(b), MaxSize) || h.Source.IsValid() != h.Destination.IsValid()) {
			t.Errorf("%v, %d bytes", h, size)
		}
	})
}
