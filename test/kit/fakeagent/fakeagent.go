// SPDX-License-Identifier: Apache-2.0

// Package fakeagent has a proxy.Agent for tests.
package fakeagent

import (
	"cmp"
	"crypto/tls"
	"net/http"
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Agent responds from its fields.
type Agent struct {
	Cert      tls.Certificate
	API       func(*tls.Conn)
	PublicURL string
	Balancer  netip.Addr
	Silence   time.Duration
}

func (a *Agent) Certificate(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &a.Cert, nil }
func (a *Agent) ServeAPI(c *tls.Conn)                                       { a.API(c) }
func (a *Agent) URL() string                                                { return a.PublicURL }
func (a *Agent) TrustsProxy(addr netip.Addr) bool                           { return addr == a.Balancer }
func (a *Agent) KeepAlive() time.Duration                                   { return cmp.Or(a.Silence, time.Hour) }
func (*Agent) Declines(*tls.ClientHelloInfo, string) bool                   { return false }
func (*Agent) HealthCheck(*http.Request) (int, string)                      { return 0, "" }

func (*Agent) AccountHint(session.Session, string, string, netip.AddrPort) string { return "" }
