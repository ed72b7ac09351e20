// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"
)

func TestLocalConnectionResetsIfTheProcessDies(t *testing.T) {
	for _, protocol := range []string{"tcp", "postgres"} {
		t.Run(protocol, func(t *testing.T) {
			a, _ := newFakeAgent(t, "127.0.0.1:0")
			tunnel, _ := openTunnel(t, a)
			tunnel.settings.Protocol = protocol

			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			program := dial(t, l.Addr().String())
			socket, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}

			var serving sync.WaitGroup
			t.Cleanup(serving.Wait)
			serving.Go(func() { _ = tunnel.serveOne(t.Context(), socket, &delivery{}) })

			_, _ = program.Write([]byte("x"))
			if _, err := io.ReadFull(program, make([]byte, 1)); err != nil {
				t.Fatal(err)
			}

			socket.Close() // as the kernel does for a dead process
			if _, err := io.ReadAll(program); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("the program reads %v, want a reset", err)
			}
		})
	}
}
