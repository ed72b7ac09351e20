// SPDX-License-Identifier: Apache-2.0

//go:build linux

package sso

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/cmd/client"
	"github.com/curfew-proxy/curfew/test/internal/harness"
)

// Ask connects through a node and waits for an answer.
func Ask(t *testing.T, n *harness.Node, creds harness.Credentials) (*tls.Conn, error) {
	t.Helper()
	tcp, err := n.Host.Dial("", fmt.Sprintf("%s:%d", n.Addr, harness.ServicePort), harness.Timeout)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = tcp.Close() })
	conn := tls.Client(tcp, creds.TLS(t, ""))
	if err := tcp.SetDeadline(time.Now().Add(harness.Timeout)); err != nil {
		return nil, err
	}
	if _, err := conn.Write([]byte("ping")); err != nil {
		return nil, err
	}
	_, err = io.ReadFull(conn, make([]byte, 4))
	return conn, err
}

// Dial connects until the test ends. Reads and writes have a deadline.
func Dial(t *testing.T, addr string) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(harness.Timeout))
	return c.(*net.TCPConn)
}

// DialService connects to a service with the user's key, like a program without curfew connect, and sends text.
func (u *User) DialService(t *testing.T, service, text string) (*tls.Conn, error) {
	t.Helper()
	dir := filepath.Dir(u.ca(t))
	cert, err := tls.LoadX509KeyPair(filepath.Join(dir, client.CertFile), filepath.Join(dir, client.KeyFile))
	if err != nil {
		t.Fatal(err)
	}
	c := tls.Client(Dial(t, u.Agent.Gateway), &tls.Config{ServerName: service, Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true})
	return c, Exchange(c, text)
}

// Exchange sends text and reads its echo.
func Exchange(c *tls.Conn, text string) error {
	if _, err := c.Write([]byte(text)); err != nil {
		return err
	}
	_, err := io.ReadFull(c, make([]byte, len(text)))
	return err
}
