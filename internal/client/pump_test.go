// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"io"
	"net"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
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

// endlessRecords is a socket that always has input. It notes the size of the last read.
type endlessRecords struct {
	net.Conn
	offset, lastRead int
}

func (e *endlessRecords) Read(p []byte) (int, error) {
	record := append([]byte{23, 3, 3, 0x40, 0x11}, make([]byte, fullRecordBytes-recordHeaderBytes)...)
	for n := 0; n < len(p); {
		copied := copy(p[n:], record[e.offset:])
		n += copied
		e.offset = (e.offset + copied) % len(record)
	}

	e.lastRead = len(p)
	return len(p), nil
}

func TestReadsAreLargeOnlyForAFastProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		socket := new(endlessRecords)
		records := newRecordConn(socket)
		for _, step := range []struct {
			pause        time.Duration
			bytes, reads int
		}{
			{0, 200_000, fullRecordBytes},
			{0, 4 << 20, largeBuffer},
			{100 * time.Millisecond, 200_000, fullRecordBytes},
		} {
			time.Sleep(step.pause)
			_, _ = io.CopyN(io.Discard, records, int64(step.bytes)) // the socket never fails
			if socket.lastRead != step.reads {
				t.Errorf("%+v: the last read has %d bytes", step, socket.lastRead)
			}
		}
	})
}

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties pools

	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
