// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// echo is an upstream that returns its input.
type echo struct {
	addr string
	ends chan error // results of its connections
}

func startEcho(t *testing.T) *echo {
	t.Helper()
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	e := &echo{addr: l.Addr().String(), ends: make(chan error, 20_000)}
	var conns sync.WaitGroup
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			conns.Go(func() {
				defer c.Close()
				_, err := io.Copy(c, c)
				e.ends <- err
			})
		}
	}()
	t.Cleanup(func() { l.Close() })
	return e
}

// service returns the YAML of a service.
func service(name, listen, upstream, more string) string {
	return fmt.Sprintf("  - {name: %s, listen: [%q], upstream: %q, allow: 'true', tls_min: \"1.3\"%s}\n", name, listen, upstream, more)
}

func dialTLS(t *testing.T, addr string, creds harness.Credentials) (*tls.Conn, error) {
	t.Helper()
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: harness.Timeout}, "tcp", addr, creds.TLS(t, ""))
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { conn.Close() })
	return conn, nil
}

func mustConnect(t *testing.T, addr string, creds harness.Credentials) *tls.Conn {
	t.Helper()
	conn, err := dialTLS(t, addr, creds)
	if err == nil {
		err = probe.Echo(conn)
	}
	if err != nil {
		t.Fatalf("connect to %s: %v", addr, err)
	}
	return conn
}

// mustRefuse fails the test if the agent accepts the credentials.
func mustRefuse(t *testing.T, addr string, creds harness.Credentials) {
	t.Helper()
	conn, err := dialTLS(t, addr, creds)
	if err == nil {
		err = probe.Echo(conn)
	}
	if !probe.IsEnd(t, err) {
		t.Fatal("the agent accepted the credentials")
	}
}

// mustAbort waits for the end of a quiet connection. An orderly close is not enough.
func mustAbort(t *testing.T, conn net.Conn) {
	t.Helper()
	mustBeAlertOrReset(t, probe.MustEnd(t, conn))
}

func mustBeAlertOrReset(t *testing.T, err error) {
	t.Helper()

	var op *net.OpError
	if alert := errors.As(err, &op) && op.Op == "remote error"; !alert && !errors.Is(err, syscall.ECONNRESET) {
		t.Fatalf("the connection ended with %v, want an alert or a reset", err)
	}
}
