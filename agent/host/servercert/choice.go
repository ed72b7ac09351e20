// SPDX-License-Identifier: Apache-2.0

package servercert

import (
	"crypto/tls"
	"net/netip"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
)

// choice has certificates by their names. It does not change once it is made.
type choice struct {
	all []*tls.Certificate // in the order of the configuration; each has its Leaf
	// byName has the certificates by their DNS names in lower case, such as *.example.com.
	byName map[string][]*tls.Certificate
	// defaults are for clients that send no server name, or one that no certificate has. There is at least one.
	defaults []*tls.Certificate
}

// newChoice makes the certificates for the gateway's host the defaults, or else the first one. Clients check that host
// also when they send the name of a service.
func newChoice(all []*tls.Certificate, host string) *choice {
	c := &choice{all: all, byName: map[string][]*tls.Certificate{}}
	for _, cert := range all {
		for _, name := range cert.Leaf.DNSNames {
			name = strings.ToLower(name)
			c.byName[name] = append(c.byName[name], cert)
		}
		if isAddress(host) && cert.Leaf.VerifyHostname(host) == nil {
			c.defaults = append(c.defaults, cert)
		}
	}
	if !isAddress(host) {
		c.defaults = c.named(host)
	}
	if len(c.defaults) == 0 {
		c.defaults = all[:1]
	}
	return c
}

func isAddress(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// named returns the certificates that have exactly this name, or else those with a wildcard for it.
func (c *choice) named(name string) []*tls.Certificate {
	name = strings.ToLower(strings.TrimSuffix(name, "."))
	if exact := c.byName[name]; exact != nil {
		return exact
	}
	if _, parent, ok := strings.Cut(name, "."); ok && !isAddress(name) {
		return c.byName["*."+parent]
	}
	return nil
}

// candidates returns at least one certificate for a server name.
func (c *choice) candidates(name string) []*tls.Certificate {
	if named := c.named(name); named != nil {
		return named
	}
	return c.defaults
}

// pick returns the first certificate for the server name whose key the client supports.
func (c *choice) pick(hello *tls.ClientHelloInfo) *tls.Certificate {
	if hello == nil || len(c.all) == 1 {
		return c.defaults[0]
	}
	list := c.defaults
	if !tunnelhello.IsTunnel(hello) { // a tunnel expects the gateway's certificate, whatever its server name
		list = c.candidates(hello.ServerName)
	}
	if len(list) == 1 {
		return list[0]
	}
	anyName := *hello
	anyName.ServerName = "" // or SupportsCertificate refuses all defaults
	first := slices.IndexFunc(list, func(cert *tls.Certificate) bool { return anyName.SupportsCertificate(cert) == nil })
	return list[max(first, 0)]
}
