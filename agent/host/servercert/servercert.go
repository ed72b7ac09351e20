// SPDX-License-Identifier: Apache-2.0

// Package servercert holds the certificates that the agent presents to clients: either the administrator's own or one
// signed by the cluster's root. It selects one by server name, and doesn't read files.
//
// Users' other programs, such as psql, need the certificates of the issuing CAs; see Authorities.
package servercert

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"sync/atomic"
	"time"
)

// Source has the certificates in use. The zero Source has none. It is safe for concurrent use.
type Source struct {
	current atomic.Pointer[choice]
}

// Use replaces the certificates by one that was checked before. Nil changes nothing.
func (s *Source) Use(cert *tls.Certificate) {
	if cert != nil {
		s.current.Store(newChoice([]*tls.Certificate{withLeaf(cert)}, ""))
	}
}

// Set replaces the certificates by a chain and its key, in PEM. After an error, the old ones stay.
func (s *Source) Set(certPEM, keyPEM []byte) error {
	use, err := s.Prepare(certPEM, keyPEM)
	if err == nil {
		use()
	}
	return err
}

// Prepare checks a chain and its key, and returns a function that puts them into use.
func (s *Source) Prepare(certPEM, keyPEM []byte) (use func(), err error) {
	return s.PrepareAll([]Pair{{certPEM, keyPEM}}, "")
}

// PrepareAll is Prepare for several certificates. The default is the one for host, which is the gateway's name or
// address. If none covers host, it is the first one.
func (s *Source) PrepareAll(pairs []Pair, host string) (use func(), err error) {
	if len(pairs) == 0 {
		return nil, errors.New("no certificate")
	}
	all := make([]*tls.Certificate, len(pairs))
	for i, p := range pairs {
		if all[i], err = p.parse(); err != nil {
			return nil, err
		}
	}
	next := newChoice(all, host)
	return func() { s.current.Store(next) }, nil
}

// Get is for tls.Config.GetCertificate. It prefers the exact server name to a wildcard, and that to the default. Among
// equals it takes the first one whose key the client supports. Tunnels of curfew's client get the default.
func (s *Source) Get(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	c := s.current.Load()
	if c == nil {
		return nil, nil
	}
	return c.pick(hello), nil
}

// Covers reports whether clients that ask for a host name or address get a certificate that is valid for it.
func (s *Source) Covers(host string) bool {
	return !slices.ContainsFunc(s.current.Load().candidates(host), func(c *tls.Certificate) bool {
		return c.Leaf.VerifyHostname(host) != nil
	})
}

// Chain returns the default certificate, followed by the others of its chain.
func (s *Source) Chain() []*x509.Certificate { return chainOf(s.current.Load().defaults[0]) }

// warnBefore is how long before the end of a certificate the operator is warned at most.
const warnBefore = 14 * 24 * time.Hour

// Ending returns the end of each certificate whose end is near or past, by its position in PrepareAll.
func (s *Source) Ending(now time.Time) map[int]time.Time {
	ends := map[int]time.Time{}
	for i, c := range s.current.Load().all {
		if endsSoon(c.Leaf, now) {
			ends[i] = c.Leaf.NotAfter
		}
	}
	return ends
}

func endsSoon(c *x509.Certificate, now time.Time) bool {
	return c.NotAfter.Sub(now) < min(warnBefore, c.NotAfter.Sub(c.NotBefore)/4)
}
