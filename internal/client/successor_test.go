// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/trust/endorsement"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// trial is an agent with a certificate from its cluster's root, and a user who has compared that fingerprint.
type trial struct {
	*renewing
	node    *pki.Identity
	root    []byte // in PEM
	rootKey *ecdsa.PrivateKey
	up      *Agent            // has run since the first contact
	next    selfsigned.Issued // the first real certificate
}

func newTrial(t *testing.T) *trial {
	next := selfsigned.NewIssuer(t).For(t, renewedHost)
	r := &trial{renewing: newRenewing(t, next.Full(), next.Key), next: next}

	dir := t.TempDir()
	r.must(os.Chmod(dir, 0o700))
	node, err := pki.Open(pki.Config{Dir: dir, Name: "gw", Hosts: func() []string { return []string{renewedHost} }})
	r.must(err)
	r.must(node.NewRoot())
	der, err := node.RootKey()
	r.must(err)
	r.rootKey, err = x509.ParseECPrivateKey(der)
	r.must(err)

	r.node = node
	r.root = encodeCerts([]*x509.Certificate{node.Root()})
	r.source.Use(node.Gateway())
	r.up = r.accepts(r.root)
	return r
}

func (r *trial) about(anchor []byte) endorsement.Endorsement {
	return endorsement.Endorsement{Anchor: selfsigned.Parse(r.t, anchor)[0].Raw, Host: renewedHost, Issued: time.Now()}
}

func (r *trial) endorse(e endorsement.Endorsement, key *ecdsa.PrivateKey) {
	text, err := e.Sign(key)
	r.must(err)
	r.endorsements.Store([]string{"junk", text})
}

func (r *trial) changeTo(made selfsigned.Issued) {
	r.show(selfsigned.Chain(made.Leaf, made.Intermediate), made.Key)
	r.endorse(r.about(made.Root), r.rootKey)
}

// refuses checks a new process, and the one that has run all along.
func (r *trial) refuses(what string) (hint string) {
	r.t.Helper()
	_, err := r.up.clone(nil).Info(r.t.Context())
	wantForbidden(r.t, what+", in a running process", err, "")

	_, err = r.ask(nil)
	wantForbidden(r.t, what, err, "")
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Hint
	}
	return ""
}

func TestTrustIsHandedOverAndTheOldPinIsDropped(t *testing.T) {
	for _, public := range []bool{false, true} {
		r := newTrial(t)
		old := r.about(r.root)
		later := selfsigned.NewIssuer(t).For(t, renewedHost)
		if public {
			r.cfg.Roots.AppendCertsFromPEM(selfsigned.Chain(r.next.Root, later.Root))
		}

		for i, made := range []selfsigned.Issued{r.next, later} {
			r.changeTo(made)
			if a := r.accepts(nil); public && i > 0 { // without a pin, only a sign-in writes the file
				a.keepAuthorities(t.Context())
			}
			if bundle, _ := os.ReadFile(r.up.Store.Path(CAFile)); !bytes.Contains(bundle, made.Root) {
				t.Errorf("public: %t: %s lacks the new root", public, CAFile)
			}
		}
		if pinned := r.accepts(r.root).Trust.Pin != nil; pinned == public {
			t.Errorf("public: %t, but pinned: %t", public, pinned)
		}

		r.source.Use(r.node.Gateway())
		r.endorse(old, r.rootKey)
		r.refuses("a member's certificate with an old endorsement")

		r.changeTo(later)
		r.cfg.Home = t.TempDir()
		r.accepts(r.root) // a script on a new machine
	}
}

func TestOnlyTheRootHandsTrustOver(t *testing.T) {
	r := newTrial(t)
	r.cfg.Roots.AppendCertsFromPEM(r.next.Root)

	r.bundle.Store(string(r.next.Root))
	r.accepts(nil).keepAuthorities(t.Context())
	r.show(r.next.Full(), r.next.Key)
	if hint := r.refuses("an authority that the system trusts, and a member names"); !strings.HasSuffix(hint, "--forget`") {
		t.Errorf("the hint pins the user again: %s", hint)
	}

	r.endorse(r.about(r.next.Root), r.node.Gateway().PrivateKey.(*ecdsa.PrivateKey))
	r.refuses("an endorsement by a member")

	e := r.about(r.next.Root)
	e.Issued = e.Issued.Add(-endorsement.Lifetime - time.Minute)
	r.endorse(e, r.rootKey)
	r.refuses("an expired endorsement")

	e = r.about(r.next.Root)
	e.Host = "other.test"
	r.endorse(e, r.rootKey)
	r.refuses("an endorsement for another host")

	// Otherwise the client would pin a member's key, which never expires.
	member := r.node.Gateway()
	r.source.Use(&tls.Certificate{Certificate: member.Certificate[:1], PrivateKey: member.PrivateKey})
	r.endorse(r.about(r.root), r.rootKey)
	r.bundle.Store(string(r.root))
	r.refuses("a member's certificate without the root")
	r.cfg.Home = t.TempDir()
	_, err := r.ask(r.root)
	wantForbidden(t, "the same at the first contact", err, "which doesn't match the one you gave")
}

func TestBothCertificatesCountUntilAllNodesHaveChanged(t *testing.T) {
	r := newTrial(t)
	partial := r.about(r.next.Root)
	partial.Partial = true
	r.endorse(partial, r.rootKey)
	for range 2 {
		r.show(r.next.Full(), r.next.Key)
		r.accepts(nil).keepAuthorities(t.Context())
		r.source.Use(r.node.Gateway())
		r.accepts(nil).keepAuthorities(t.Context())
	}

	r.changeTo(r.next)
	r.accepts(nil).keepAuthorities(t.Context())
	r.source.Use(r.node.Gateway())
	r.refuses("the old certificate")
}

func TestChosenPinStaysAPin(t *testing.T) {
	r := newTrial(t)
	later := selfsigned.NewIssuer(t).For(t, renewedHost)
	r.cfg.Roots.AppendCertsFromPEM(selfsigned.Chain(r.next.Root, later.Root))
	r.cfg.Home = t.TempDir()
	r.changeTo(r.next)
	r.up = r.accepts(r.next.Leaf)

	r.changeTo(later)
	r.accepts(nil)
	r.show(r.next.Full(), r.next.Key)
	r.refuses("the old authority")
}

func TestTunnelRefusesAnotherSiteWithTheSameCertificate(t *testing.T) {
	r := newTrial(t)
	_, err := r.up.dial(t.Context(), r.up.toNamed, "db", nil)
	wantForbidden(t, "a server without tunnels", err, "a server other than Curfew")
}

// An authority without tls goes on endorsing the root's certificates.
func TestMemberCannotStandInForAGatewayWithItsOwnCertificate(t *testing.T) {
	r := newTrial(t)
	r.changeTo(r.next)
	r.accepts(nil)

	ofOtherAuthority := r.about(r.root)
	ofOtherAuthority.Partial = true
	r.endorse(ofOtherAuthority, r.rootKey)
	r.source.Use(r.node.Gateway())
	r.refuses("a member's certificate")

	r.endorse(r.about(r.root), r.rootKey) // all gateways have gone back
	r.accepts(nil)
}

func TestResetEndsARollingChange(t *testing.T) {
	r := newTrial(t)
	r.show(r.next.Full(), r.next.Key)
	partial := r.about(r.next.Root)
	partial.Partial = true
	r.endorse(partial, r.rootKey)
	r.accepts(nil)

	r.endorse(partial, newTrial(t).rootKey)
	r.accepts(nil).keepAuthorities(t.Context())
	r.source.Use(r.node.Gateway())
	r.endorse(r.about(r.root), r.rootKey)
	r.refuses("the root from before the reset")
}

func TestUserWhoComesDuringAChangeRefusesAnEndorsementFromBefore(t *testing.T) {
	r := newTrial(t)
	before := r.about(r.root)
	r.show(r.next.Full(), r.next.Key)
	partial := r.about(r.next.Root)
	partial.Partial = true
	r.endorse(partial, r.rootKey)
	r.cfg.Home = t.TempDir()
	r.up = r.accepts(r.next.Leaf)

	r.source.Use(r.node.Gateway())
	r.endorse(before, r.rootKey)
	r.refuses("a member's certificate")
}
