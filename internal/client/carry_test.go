// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
	connprobe "github.com/curfew-proxy/curfew/test/kit/probe"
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
		_ = out.CloseWithError(connectStdio(t, tunnel, in, out))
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
	tunnel.settings.Protocol = "redis"
	addr, _, _ := serveTunnel(t, tunnel)
	request := []byte(strings.Repeat("x", 16<<20))
	c := dial(t, addr)
	if _, err := c.Write(request); err != nil {
		t.Fatal(err)
	}
	if got, err := connprobe.ReadToEnd(t, c); string(got) != lastLine {
		t.Errorf("the program reads %q, %v", got, err)
	}
}

// slowWriter is a connection whose writes return only after release is closed, if that is set.
type slowWriter struct {
	net.Conn
	release chan struct{}
}

func (c *slowWriter) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if c.release != nil {
		<-c.release
	}
	return n, err
}

// A database can answer its client's close with a reset, which can arrive before the write of close_notify returns.
func TestResetAfterTheProgramHasClosed(t *testing.T) {
	for protocol, wantError := range map[string]bool{"mysql": false, "tcp": true} {
		t.Run(protocol, func(t *testing.T) {
			a, _ := newFakeAgent(t, "127.0.0.1:0")
			a.serve = func(c *tls.Conn) {
				_, _ = io.Copy(io.Discard, c)
				a.reset()
			}
			tunnel, _ := openTunnel(t, a)
			tunnel.settings.Protocol = protocol
			agent := tunnel.agent
			cfg := agent.Trust.tlsConfig(agent.Address, agent.roots, agent.cert)
			cfg.ServerName, cfg.NextProtos = tunnel.service, []string{tunnelhello.ByService}
			raw := &slowWriter{Conn: dial(t, agent.Address.String())}
			conn := tls.Client(newPatientConn(raw), cfg)
			if err := conn.Handshake(); err != nil {
				t.Fatal(err)
			}
			raw.release = make(chan struct{})
			defer close(raw.release)
			local := stdio{strings.NewReader(""), io.Discard}
			if err := tunnel.carry(t.Context(), conn, local, local.endEarly); (err != nil) != wantError {
				t.Errorf("the tunnel reports %v", err)
			}
		})
	}
}

func TestProgramThatOnlySendsHeartbeatsSeesTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local, program := io.Pipe()
		defer program.Close()
		go func() { _, _ = program.Write([]byte("ping")) }()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		receiveRest(ctx, nil, local)
		if ctx.Err() != nil {
			t.Error("the tunnel waits for ever")
		}
	})
}

func TestResetIsReportedOnlyIfThatCanHelpAndNotHarm(t *testing.T) {
	quiet := tcpstate.State{SinceAck: 5 * time.Second, SinceData: time.Minute}
	for name, c := range map[string]struct {
		state      tcpstate.State
		unanswered int64
		want       bool
	}{
		"a quiet tunnel":               {quiet, 100, true},
		"a tunnel that a NAT has shut": {tcpstate.State{Closed: true}, 100, true},
		"a download":                   {tcpstate.State{SinceAck: time.Minute}, 0, false},
		"a request just acknowledged":  {tcpstate.State{SinceData: time.Minute}, 100, false},
		"an upload that was refused":   {tcpstate.State{Closed: true}, backlogBytes, false},
		"an upload to a slow service":  {quiet, backlogBytes, false},
	} {
		if got := mayHideOutage(c.state, c.unanswered); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
