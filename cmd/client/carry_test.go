// SPDX-License-Identifier: Apache-2.0

package client

import (
	"crypto/tls"
	"io"
	"strings"
	"testing"
)

const lastLine = "-ERR max number of clients reached\r\n"

// fullService returns a tunnel to a service that sends lastLine, and resets the connection.
func fullService(t *testing.T) *Tunnel {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	a.serve = func(c *tls.Conn) {
		_, _ = io.WriteString(c, lastLine)
		a.reset()
	}
	tunnel, _ := openTunnel(t, a)
	return tunnel
}

// The program reads only after it has written a request that is larger than all buffers. So the write fails first.
func TestLastBytesArriveAfterAFailedWrite(t *testing.T) {
	tunnel := fullService(t)
	in, request := io.Pipe()
	answer, out := io.Pipe()
	go func() {
		_ = out.CloseWithError(tunnel.Stdio(t.Context(), in, out))
		_ = in.Close()
	}()
	_, _ = request.Write(make([]byte, 16<<20))
	if got, err := io.ReadAll(answer); string(got) != lastLine || err == nil {
		t.Errorf("the program reads %q, %v", got, err)
	}
}

// Database clients give up when a write fails, and do not read the reason.
func TestDatabaseClientCanFinishItsRequest(t *testing.T) {
	tunnel := fullService(t)
	tunnel.protocol = "redis"
	addr, _, _ := serveTunnel(t, tunnel)
	request := []byte(strings.Repeat("x", 16<<20))
	c := dial(t, addr)
	if _, err := c.Write(request); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(c); string(got) != lastLine {
		t.Errorf("the program reads %q, %v", got, err)
	}
}
