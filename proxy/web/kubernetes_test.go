// SPDX-License-Identifier: Apache-2.0

package web

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestNamesInACluster(t *testing.T) {
	k := &Kubernetes{Token: func() string { return "t" }, Provider: func(*session.Session) string { return "sso" }}
	for want, who := range map[string]session.Identity{
		"curfew:sso:a@b":            {Issuer: "i", Subject: "s", Email: "a@b"},
		"curfew:sso:i#s":            {Issuer: "i", Subject: "s", Email: "a@b", EmailUnverified: true},
		"curfew:sso:i#guest":        {Issuer: "i", Subject: "guest", Email: "a@b", EmailDoubted: true},
		"curfew:sso:i%23s":          {Issuer: "i", Subject: "other", Email: "i#s"},
		"curfew:sso:a@b%20":         {Email: "a@b "},
		"curfew:sso:i#Zoë%0A%25%FF": {Issuer: "i", Subject: "Zoë\n%\xff"},
	} {
		who.Groups = []string{"system:masters", "a,b"}
		login, err := k.loginOf(&session.Session{Identity: who})
		if err != nil {
			t.Fatal(err)
		}

		groups := []string{"curfew:sso:system:masters", "curfew:sso:a,b"}
		if login.user.Name != want || !slices.Equal(login.user.Groups, groups) {
			t.Errorf("%+v, want %s", login.user, want)
		}
	}
}

func TestWatchesAreNoActivity(t *testing.T) {
	for query, want := range map[string]bool{
		"": false, "watch=true": true, "watch=1": true, "follow=true": true,
		"watch=false": false, "watch=0&follow=False": false,
	} {
		r := httptest.NewRequest(http.MethodGet, "/api/v1/pods?"+query, nil)
		got := new(Server).useOf(r, &Application{Kubernetes: &Kubernetes{}})
		if got != (use{feed: want}) || new(Server).useOf(r, &Application{}) != (use{}) {
			t.Errorf("%q has the use %+v", query, got)
		}
	}
}

// inMaskedFrames puts data into websocket messages of a size below 126, with a ping after each.
func inMaskedFrames(data []byte, size int) (wire []byte) {
	mask := []byte{0x81, 2, 3, 0xf4}
	for message := range slices.Chunk(data, size) {
		wire = append(append(wire, 0x82, masked|byte(len(message))), mask...)
		for i, b := range message {
			wire = append(wire, b^mask[i%maskLength])
		}
		wire = append(wire, 0x89, masked|1, 1, 2, 3, 4, 5)
	}
	return wire
}

// Clients write a frame in pieces, and TCP joins and splits them. Only data may count, wherever the borders are.
func FuzzStreamFrames(f *testing.F) {
	for size := range uint8(14) {
		f.Add([]byte("typed"), size, 13-size)
		f.Add([]byte{}, size, size)
	}

	f.Fuzz(func(t *testing.T, data []byte, messageSize, readSize uint8) {
		ping := []byte{0x80, 3, 0, 6, 0, 0, 0, 4, 0, 0, 0, 1}
		n := len(data)
		spdy := slices.Concat(ping, []byte{0, 0, 0, 1, 0, byte(n >> 16), byte(n >> 8), byte(n)}, data, ping)
		size := int(messageSize%125) + 1

		for name, c := range map[string]struct {
			frames streamFrames
			wire   []byte
			want   int
		}{
			"SPDY":      {streamFrames{isSPDY: true}, spdy, n},
			"websocket": {streamFrames{inWebsocket: true}, inMaskedFrames(data, size), n},
			"both":      {streamFrames{inWebsocket: true, isSPDY: true}, inMaskedFrames(spdy, size), n},
			"anything":  {streamFrames{inWebsocket: true, isSPDY: true}, data, -1},
		} {
			c.frames.websocket.header = true
			sent := bytes.Clone(c.wire)
			payload := 0
			for part := range slices.Chunk(sent, int(readSize)+1) {
				payload += c.frames.follow(part)
			}

			if c.want >= 0 && payload != c.want || !bytes.Equal(sent, c.wire) {
				t.Errorf("%s: %d bytes of payload, want %d and no change", name, payload, c.want)
			}
		}
	})
}
