// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func connect(t *testing.T) (near, far net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	far, err = net.Dial("tcp", l.Addr().String())
	if err == nil {
		near, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		near.Close()
		far.Close()
	})
	return near, far
}

func TestAReaderWaitsForItsCause(t *testing.T) {
	var w Watcher
	waiting := func() (n int, running bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		return len(w.readers) + len(w.byFD), w.readers != nil
	}

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	stopped := make(chan error, 1)
	go func() { stopped <- w.Run(ctx) }()
	kit.Eventually(t, "the watcher", func() bool {
		_, running := waiting()
		return running
	})

	for _, cause := range []struct {
		name string
		act  func(near, far net.Conn)
	}{
		{"data", func(_, far net.Conn) { _, _ = far.Write([]byte{1}) }},
		{"the peer's close", func(_, far net.Conn) { far.Close() }},
		{"our close", func(near, _ net.Conn) {
			near.Close()
			w.Wake(near)
		}},
		{"the end of Run", func(_, _ net.Conn) { stop() }},
	} {
		near, far := connect(t)
		var calls atomic.Int32
		w.Go(near, func() { calls.Add(1) })
		if n, _ := waiting(); n == 0 {
			t.Errorf("the reader does not wait for %s", cause.name)
		}

		cause.act(near, far)
		kit.Eventually(t, "the reader after "+cause.name, func() bool { return calls.Load() == 1 })

		w.Go(near, func() { calls.Add(1) }) // the cause still holds
		kit.Eventually(t, "the next reader after "+cause.name, func() bool { return calls.Load() == 2 })
		if n, _ := waiting(); n != 0 {
			t.Errorf("%s leaves %d entries", cause.name, n)
		}
	}

	if err := <-stopped; err != nil {
		t.Error(err)
	}
}
