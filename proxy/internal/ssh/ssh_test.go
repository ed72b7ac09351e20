// SPDX-License-Identifier: Apache-2.0

package ssh

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/proxy/internal/wire"
	"github.com/curfew-proxy/curfew/proxy/internal/wiretest"
)

func TestUse(t *testing.T) {
	const plain, compressed = "none,zlib@openssh.com,zlib", "zlib@openssh.com,zlib,none"
	for name, tc := range map[string]struct {
		offer string
		sizes []int // of the packets of each second; those of the server are negative
		want  wire.Use
	}{
		"ServerAliveInterval": {plain, []int{52, -28}, wire.KeepAlive},
		"with AES-GCM":        {plain, []int{52, -36}, wire.KeepAlive},
		"with a long MAC":     {plain, []int{100, -84}, wire.KeepAlive},
		"with compression":    {compressed, []int{36, -36}, wire.KeepAlive},
		"ClientAliveInterval": {plain, []int{-60, 36}, wire.KeepAlive},
		"both cross":          {plain, []int{52, -60, 36, -28}, wire.KeepAlive},
		"ignored packet":      {plain, []int{36}, wire.KeepAlive},
		"top":                 {plain, []int{-1500}, wire.Push},
		"one key":             {plain, []int{36, -36}, wire.Work},
		"typing without echo": {compressed, []int{36, 36, 36}, wire.Work},
		"paging":              {compressed, []int{36, -900}, wire.Work},
		"upload":              {plain, []int{16000}, wire.Work},
		"download":            {plain, []int{-16000, -16000, 36}, wire.Work},
	} {
		synctest.Test(t, func(t *testing.T) {
			tracker, got := &Tracker{}, wire.KeepAlive
			tracker.FromClient([]byte(tc.offer))
			for range 5 {
				time.Sleep(time.Second)
				for _, size := range tc.sizes {
					if size > 0 {
						got = max(got, tracker.FromClient(make([]byte, size)).Use)
					} else {
						got = max(got, tracker.FromServer(make([]byte, -size)).Use)
					}
				}
			}
			if got != tc.want {
				t.Errorf("%s: use %d, want %d", name, got, tc.want)
			}
		})
	}
}

func FuzzTracker(f *testing.F) {
	seeds := map[string]wiretest.Case{"offer": {Turns: []string{">SSH-2.0-a\r\nzlib", "<SSH-2.0-b\r\n"}}}
	wiretest.Fuzz(f, func() wire.Tracker { return &Tracker{} }, seeds)
}
