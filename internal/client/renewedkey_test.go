// SPDX-License-Identifier: Apache-2.0

package client

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/servercert"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

const renewedHost = "127.0.0.1"

// renewing is an agent whose certificate can change, and a user of it.
type renewing struct {
	t      *testing.T
	source servercert.Source
	bundle atomic.Value // a string that replaces the authorities of source
	cfg    Config

	endorsements atomic.Value // a list of strings
}

func newRenewing(t *testing.T, chain, key []byte) *renewing {
	r := &renewing{t: t}
	r.show(chain, key)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		bundle, ok := r.bundle.Load().(string)
		if !ok {
			bundle = string(r.source.Authorities())
		}
		endorsements, _ := r.endorsements.Load().([]string)
		answer(w, http.StatusOK, api.AgentInfo{CA: bundle, Endorsements: endorsements})
	}))
	s.Listener = tls.NewListener(s.Listener, &tls.Config{GetCertificate: r.source.Get})
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.Start()
	t.Cleanup(s.Close)
	addr, err := ParseAddress(s.Listener.Addr().String())
	r.must(err)
	r.cfg = Config{Home: t.TempDir(), Agent: addr, Roots: x509.NewCertPool()}
	return r
}

func (r *renewing) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *renewing) show(chain, key []byte) { r.must(r.source.Set(chain, key)) }

// ask sends a request as a new process does. It gives the fingerprint of a certificate, unless that is nil.
func (r *renewing) ask(certificate []byte) (*Agent, error) {
	cfg := r.cfg
	if certificate != nil {
		cfg.Fingerprint = new(api.FingerprintOf(selfsigned.Parse(r.t, certificate)[0]))
	}
	a, err := Connect(r.t.Context(), cfg)
	if err == nil {
		_, err = a.Info(r.t.Context())
	}
	return a, err
}

func (r *renewing) accepts(certificate []byte) *Agent {
	r.t.Helper()
	a, err := r.ask(certificate)
	r.must(err)
	return a
}

func TestRenewalByTheSameAuthorityIsAccepted(t *testing.T) {
	ca := selfsigned.NewIssuer(t)
	old, next, sibling := ca.For(t, renewedHost), ca.For(t, renewedHost), ca.Sibling(t).For(t, renewedHost)
	t.Run("with the root", func(t *testing.T) {
		r := newRenewing(t, old.Full(), old.Key)
		r.accepts(old.Leaf)
		r.show(sibling.Full(), sibling.Key)
		for _, given := range [][]byte{nil, old.Leaf, sibling.Leaf, sibling.Root} {
			r.accepts(given)
		}
		_, err := r.ask(next.Leaf)
		wantForbidden(t, "a fingerprint that the agent never had", err, "is already trusted with")
	})
	t.Run("with a root that nobody knows", func(t *testing.T) {
		r := newRenewing(t, selfsigned.Chain(old.Leaf, old.Intermediate), old.Key)
		r.accepts(old.Leaf)
		r.show(selfsigned.Chain(next.Leaf, next.Intermediate), next.Key)
		r.accepts(nil)
	})
	t.Run("with a root that the agent's host knows", func(t *testing.T) {
		r := newRenewing(t, selfsigned.Chain(old.Leaf, old.Intermediate), old.Key)
		r.bundle.Store(string(selfsigned.Chain(old.Intermediate, old.Root)))
		r.accepts(old.Leaf)
		r.show(selfsigned.Chain(sibling.Leaf, sibling.Intermediate), sibling.Key)
		r.accepts(nil)
		r.cfg.Home = t.TempDir()
		r.accepts(old.Root)
	})
	t.Run("in the directory of an earlier release", func(t *testing.T) {
		r := newRenewing(t, next.Full(), next.Key)
		store, pin := OpenStore(r.cfg.Home, r.cfg.Agent), api.FingerprintOf(selfsigned.Parse(t, old.Leaf)...)
		r.must(store.writeJSON(agentFile, known{Address: r.cfg.Agent, Trust: Trust{Pin: &pin}}))
		r.must(store.write(CAFile, selfsigned.Chain(old.Intermediate, old.Root)))
		r.accepts(nil)
	})
}

func TestAuthorityVouchesOnlyForTheHost(t *testing.T) {
	ca := selfsigned.NewIssuer(t)
	old, stranger, other := ca.For(t, renewedHost), ca.For(t, "other.test"), selfsigned.NewIssuer(t).For(t, renewedHost)
	expired := ca.Issue(t, selfsigned.Order{Hosts: []string{renewedHost}, NotBefore: time.Now().Add(-time.Minute),
		NotAfter: time.Now().Add(-time.Second)})
	r := newRenewing(t, old.Full(), old.Key)
	r.accepts(old.Root)
	for name, tc := range map[string]struct {
		chain, key []byte
		want       string
	}{
		"another host's":                     {stranger.Full(), stranger.Key, "HAS CHANGED"},
		"another authority's":                {other.Full(), other.Key, "HAS CHANGED"},
		"another authority's, with the root": {selfsigned.Chain(other.Leaf, other.Intermediate, old.Root), other.Key, "HAS CHANGED"},
		"an expired one":                     {expired.Full(), expired.Key, "expired"},
	} {
		r.show(tc.chain, tc.key)
		_, err := r.ask(nil)
		wantForbidden(t, name, err, tc.want)
		_, err = newRenewing(t, tc.chain, tc.key).ask(old.Root)
		atFirst := "which doesn't match the one you gave"
		if tc.want == "expired" { // the fingerprint is right
			atFirst = tc.want
		}
		wantForbidden(t, name+", at the first contact", err, atFirst)
	}
}

func TestSignInRetiresTheOldKey(t *testing.T) {
	ca := selfsigned.NewIssuer(t)
	old, next := ca.For(t, renewedHost), ca.Sibling(t).For(t, renewedHost)
	r := newRenewing(t, old.Full(), old.Key)
	r.accepts(old.Leaf)
	r.show(next.Full(), next.Key)
	r.accepts(nil).keepAuthorities(t.Context())
	r.accepts(old.Leaf) // as in a script
	r.show(old.Leaf, old.Key)
	_, err := r.ask(nil)
	wantForbidden(t, "the old key without its authority", err, "HAS CHANGED")
}

func TestForgetDropsTheAuthorities(t *testing.T) {
	old, other := selfsigned.NewIssuer(t).For(t, renewedHost), selfsigned.NewIssuer(t).For(t, renewedHost)
	r := newRenewing(t, old.Full(), old.Key)
	r.accepts(old.Leaf)
	r.show(other.Leaf, other.Key)
	r.cfg.Forget = true
	r.accepts(other.Leaf)
	r.cfg.Forget = false
	r.show(old.Full(), old.Key)
	_, err := r.ask(nil)
	wantForbidden(t, "the old authority", err, "HAS CHANGED")
}
