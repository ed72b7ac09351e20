// SPDX-License-Identifier: Apache-2.0

//go:build linux

package sso

import (
	"crypto/tls"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// DialService connects to a service with the user's key, like a program without curfew connect, and sends text.
func (u *User) DialService(t *testing.T, service, text string) (*tls.Conn, error) {
	t.Helper()
	files := u.Credentials(t)
	cert := kit.Must(tls.LoadX509KeyPair(files.Cert, files.Key))(t)
	config := &tls.Config{ServerName: service, Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true}
	c := tls.Client(harness.Dial(t, u.Agent.Gateway), config)
	return c, probe.Exchange(c, text)
}
