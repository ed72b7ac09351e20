// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"io"
	"runtime"
	"testing"
)

// The program sends nothing more until it has the whole echo.
func TestMessageThatFillsABufferIsNotHeldBack(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	tunnel, _ := openTunnel(t, a)
	addr, _, _ := serveTunnel(t, tunnel)
	c := dial(t, addr)

	for _, edge := range []int{largeBuffer, largeBuffer + smallBuffer, 16 << 10, smallBuffer} {
		for size := edge - closeNotifyBytes; size <= edge+1; size++ {
			sent := make([]byte, size)
			_, _ = rand.Read(sent)
			_, _ = c.Write(sent) // the read shows a failure

			got := make([]byte, size)
			if n, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, sent) {
				t.Fatalf("sent %d bytes, got %d back: %v", size, n, err)
			}
		}
	}
}

func TestIdleConnectionKeepsNoLargeBuffer(t *testing.T) {
	const conns = 50
	download := make([]byte, 1<<20)
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	a.serve = func(c *tls.Conn) {
		_, _ = c.Write(download)
		_, _ = c.Read(make([]byte, 1))
	}
	tunnel, _ := openTunnel(t, a)
	addr, _, _ := serveTunnel(t, tunnel)

	before := liveHeap()
	for range conns {
		if _, err := io.CopyN(io.Discard, dial(t, addr), int64(len(download))); err != nil {
			t.Fatal(err)
		}
	}

	if each := (liveHeap() - before) / conns; each > 80<<10 {
		t.Errorf("a connection keeps %d bytes, with the agent's end", each)
	}
}

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties pools

	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
