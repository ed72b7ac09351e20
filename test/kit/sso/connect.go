// SPDX-License-Identifier: Apache-2.0

//go:build linux

package sso

import (
	"crypto/tls"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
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
	return conn, probe.Exchange(conn, "ping")
}

// Dial connects until the test ends. Reads and writes have a deadline.
func Dial(t *testing.T, addr string) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	kit.Check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(harness.Timeout))
	return c.(*net.TCPConn)
}

// DialService connects to a service with the user's key, like a program without curfew connect, and sends text.
func (u *User) DialService(t *testing.T, service, text string) (*tls.Conn, error) {
	t.Helper()
	files := u.Credentials(t)
	cert, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	kit.Check(t, err)
	c := tls.Client(Dial(t, u.Agent.Gateway), &tls.Config{ServerName: service, Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true})
	return c, probe.Exchange(c, text)
}
