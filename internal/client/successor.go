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
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/trust/endorsement"
)

// A pinned client follows a change of the certificate if the root of the agent's cluster endorses the new one. An
// endorsement is about the present certificate, so the client may have missed any number of changes.

// trust returns a.Trust, or the stored one if that comes from an endorsement. So a long `curfew up` also drops an old
// pin, whichever process has followed the change.
func (a *Agent) trust() Trust {
	if a.Store == nil || a.Trust.Pin == nil {
		return a.Trust
	}

	var k known
	if a.Store.readJSON(agentFile, &k) != nil || k.Trust.Endorser == nil && k.Trust.Since.IsZero() {
		return a.Trust
	}
	return k.Trust
}

// verify checks the chain of a member. It asks for an endorsement of an unknown key. Only a change at the address of
// the first sign-in is stored, because the catalog has the keys of the others.
func (a *Agent) verify(ctx context.Context, at Address, chain []*x509.Certificate) error {
	t := a.trust()
	refusal := t.verify(at, a.roots, chain)
	if !errors.Is(refusal, errOtherKey) {
		return refusal
	}

	next, ok := t.successor(at, a.roots, chain, askAbout(ctx, at, chain))
	if !ok {
		return refusal
	}

	if at == a.Address && a.Store != nil {
		if err := a.handOver(next, chain); err != nil {
			fmt.Fprintf(a.log, "Couldn't save the agent's new certificate: %v.\n", err)
		}
	}
	return nil
}

// successor returns the trust that replaces t, if info has an endorsement of the chain that t accepts. Info may come
// from anybody.
func (t Trust) successor(addr Address, roots *x509.CertPool, chain []*x509.Certificate, info api.AgentInfo) (Trust, bool) {
	endorser := cmp.Or(t.Endorser, t.Pin)
	e := newestEndorsement(info, func(e *endorsement.Endorsement) bool {
		if e.Partial && api.ClusterRoot(chain) != nil { // or each member could stand in for a gateway with tls
			return false
		}
		return e.Signer() == *endorser && !t.hasSeenNewer(e) && e.Covers(chain)
	})
	if e == nil {
		return t, false
	}

	next := Trust{First: cmp.Or(t.First, t.Pin), Since: t.Since}
	next.note(e)

	// The user of a self-made certificate had no choice, and is now treated as a new one. Others keep a pin.
	if _, err := verifyByName(addr, roots, chain); err == nil && isSame(next.First, endorser) && !e.Partial {
		return next, true
	}

	next.Pin = new(api.FingerprintOf(chain...))
	next.Endorser = endorser
	if anchor := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: e.Anchor}); !hasKey(anchor, *next.Pin) {
		next.Authorities = string(anchor)
		next.Host = e.Host
	}
	if e.Partial {
		next.Previous = &t
	}
	return next, true
}

// hasSeenNewer reports whether an endorsement is out of date. Partial ones do not replace each other: during a change,
// two authorities rightly endorse different certificates, in any order.
func (t Trust) hasSeenNewer(e *endorsement.Endorsement) bool {
	return e.Issued.Before(t.Since) || !e.Partial && e.Issued.Before(t.Seen)
}

func (t *Trust) note(e *endorsement.Endorsement) {
	t.Seen = e.Issued
	if !e.Partial {
		t.Since = e.Issued
	}
}

// newestEndorsement returns the newest valid endorsement of an agent for which counts is true, or nil.
func newestEndorsement(info api.AgentInfo, counts func(*endorsement.Endorsement) bool) (newest *endorsement.Endorsement) {
	for _, text := range info.Endorsements[:min(len(info.Endorsements), endorsement.MaxListed)] {
		e, err := endorsement.Parse(text, time.Now())
		if err == nil && counts(e) && (newest == nil || e.Issued.After(newest.Issued)) {
			newest = e
		}
	}
	return newest
}

// handOver stores the trust in a successor, and gives other programs its authority.
func (a *Agent) handOver(next Trust, chain []*x509.Certificate) (err error) {
	bundle := []byte(next.Authorities)
	switch {
	case next.Pin == nil:
		if bundle, err = systemAuthorities(a.Address, a.roots, chain); err != nil {
			return err
		}
	case next.Authorities == "":
		bundle = encodeCerts([]*x509.Certificate{cmp.Or(api.ClusterRoot(chain), chain[0])})
	}
	if next.Previous != nil {
		old, _ := os.ReadFile(a.Store.Path(CAFile)) // there may be none
		bundle = append(old, bundle...)
	}

	if err := a.Store.writeJSON(agentFile, known{Address: a.Address, Trust: next}); err != nil {
		return err
	}
	return a.Store.write(CAFile, bundle)
}
