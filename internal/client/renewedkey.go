// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/trust/endorsement"
)

// An operator's certificate gets a new key with each renewal. So a client that knows the agent by its key also keeps
// the authorities of that certificate. It learns them only from a handshake or an answer that the trusted key has
// signed. They vouch for the agent's host name only: a public authority issues certificates to everybody.

var errOtherKey = errors.New("the key doesn't match the pinned key")

// verifyRenewed checks a chain whose key is not the pinned one.
func (t Trust) verifyRenewed(addr Address, chain []*x509.Certificate) error {
	opts := x509.VerifyOptions{DNSName: addr.Host(), Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	if t.Host != "" && chain[0].VerifyHostname(t.Host) == nil {
		opts.DNSName = t.Host
	}
	opts.Roots.AppendCertsFromPEM([]byte(t.Authorities))
	for _, c := range chain[1:] {
		opts.Intermediates.AddCert(c)
	}
	verified, err := verifyChain(addr, chain, opts)
	if err == nil && len(verified) > 1 { // a self-signed certificate is no renewal
		return nil
	}
	if errors.Is(err, errDates) {
		return err
	}
	return errOtherKey
}

// pinTo returns the trust in an agent whose chain the user has confirmed.
func pinTo(addr Address, chain []*x509.Certificate) Trust {
	t := Trust{Pin: new(api.FingerprintOf(chain...))}
	if authority := api.AuthorityOf(addr.Host(), chain); authority != nil {
		t.Authorities = string(encodeCerts([]*x509.Certificate{authority}))
	}
	return t
}

// trustBy checks an agent's chain against the fingerprint f, and returns the trust to store. The fingerprint can belong
// to the agent, to an authority that vouches for its host, or to a root that endorses it.
func (cfg *Config) trustBy(ctx context.Context, chain []*x509.Certificate, f api.Fingerprint) (Trust, error) {
	addr := cfg.Agent
	have := api.FingerprintOf(chain...)
	if f == have {
		return pinTo(addr, chain), nil
	}

	isGiven := func(c *x509.Certificate) bool { return api.FingerprintOf(c) == f }
	var info api.AgentInfo
	if !slices.ContainsFunc(chain, isGiven) { // as with a public root
		info = askAbout(ctx, addr, chain)
	}
	if next, ok := (Trust{Pin: &f}).successor(addr, cfg.Roots, chain, info); ok {
		return next, nil
	}

	// The root of a cluster issues gateways' certificates to all members, so it vouches only in its own chains.
	authorities := slices.Concat(chain[1:], decodeCerts([]byte(info.CA)))
	i := slices.IndexFunc(authorities, isGiven)
	if i >= 0 && api.ClusterRoot(chain) == nil && !api.IsOfCluster(chain[0]) {
		t := Trust{Pin: &have, Authorities: string(encodeCerts(authorities[i : i+1]))}
		if err := t.verifyRenewed(addr, chain); !errors.Is(err, errOtherKey) {
			return t, err
		}
	}

	return Trust{}, &api.Error{Code: api.CodeForbidden,
		Message: fmt.Sprintf("the fingerprint of %s is %s, which doesn't match the one you gave", addr, have),
		Hint:    "ask your administrator for the correct fingerprint; nothing was sent"}
}

// hasFingerprint reports whether a chain matches the fingerprint that the user has given.
func (cfg *Config) hasFingerprint(ctx context.Context, chain []*x509.Certificate) bool {
	_, err := cfg.trustBy(ctx, chain, *cfg.Fingerprint)
	return err == nil
}

// checkFingerprint compares a known agent with the fingerprint that the user has given. That can be from before or
// after a change of its certificate.
func (cfg *Config) checkFingerprint(ctx context.Context, a *Agent) error {
	t := a.Trust
	if isSame(t.Pin, cfg.Fingerprint) || isSame(t.First, cfg.Fingerprint) {
		return nil
	}
	if t.Pin == nil && t.First == nil {
		return otherFingerprint(a.Address, t)
	}

	chain, err := probe(ctx, a.Address)
	if err != nil {
		return err
	}
	if a.verify(ctx, a.Address, chain) != nil || !cfg.hasFingerprint(ctx, chain) {
		return otherFingerprint(a.Address, t)
	}
	return nil
}

func isSame(a, b *api.Fingerprint) bool { return a != nil && b != nil && *a == *b }

// renewed returns the trust after a sign-in at an agent that t accepts. It pins the key that the agent has now, so
// that an old key does not stay good for ever. It also takes the authorities and the endorser from the agent's info.
func (t Trust) renewed(addr Address, chain []*x509.Certificate, info api.AgentInfo) Trust {
	if t.Host != "" && chain[0].VerifyHostname(t.Host) == nil {
		addr.host = t.Host
	}

	now := pinTo(addr, chain)
	if (Trust{Authorities: info.CA}).verifyRenewed(addr, chain) == nil {
		now.Authorities = info.CA
	}
	if now.Authorities != "" { // otherwise nobody vouches for this host, and only the key counts
		if *now.Pin != *t.Pin {
			t.First = cmp.Or(t.First, t.Pin)
		}
		t.Pin = now.Pin
		t.Authorities = now.Authorities
	}

	e := newestEndorsement(info, func(e *endorsement.Endorsement) bool { return e.Covers(chain) })
	if e == nil || !isSame(t.Endorser, new(e.Signer())) { // the cluster may have been reset
		t.Endorser = nil
		t.Previous = nil
	}
	if e != nil {
		t.Endorser = new(e.Signer())
		t.note(e)
	}
	return t
}

// completeTrust gives the trust that an earlier release has stored its authorities. That release fetched CAFile from
// the agent with the pinned key.
func (s *Store) completeTrust(t *Trust) {
	if t.Pin == nil || t.Authorities != "" || t.Endorser != nil {
		return
	}
	if bundle, err := os.ReadFile(s.Path(CAFile)); err == nil && !hasKey(bundle, *t.Pin) {
		t.Authorities = string(bundle)
	}
}

// hasKey reports whether a certificate in PEM has this fingerprint.
func hasKey(bundle []byte, f api.Fingerprint) bool {
	return slices.ContainsFunc(decodeCerts(bundle), func(c *x509.Certificate) bool { return api.FingerprintOf(c) == f })
}

// decodeCerts returns the valid certificates in PEM.
func decodeCerts(bundle []byte) (list []*x509.Certificate) {
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			list = append(list, c)
		}
	}
	return list
}
