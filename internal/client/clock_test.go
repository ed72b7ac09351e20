// SPDX-License-Identifier: Apache-2.0

package client

import (
	"crypto/x509"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

const year = 365 * 24 * time.Hour

// A bubble of synctest has a clock of its own, which begins in 2000.
func TestWrongClockIsNamed(t *testing.T) {
	addr := addressOf("gateway.test:8443")
	issuer := selfsigned.NewIssuer(t)
	issued := issuer.For(t, addr.Host())
	chain := selfsigned.Parse(t, issued.Full())
	beforeRenewal := pinTo(addr, selfsigned.Parse(t, issuer.For(t, addr.Host()).Full()))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(issued.Root)
	ofCluster := chainOf(t, newGateway(t))

	firstContact := func(cfg Config) error {
		cfg.Agent = addr
		cfg.Confirm = func(api.Fingerprint) (bool, error) { return false, errors.New("asked for the fingerprint") }
		_, err := cfg.decide(t.Context(), chain)
		return err
	}
	checks := map[string]func() error{
		"by name":              func() error { return Trust{}.verify(addr, roots, chain) },
		"renewed key":          func() error { return beforeRenewal.verify(addr, nil, chain) },
		"cluster":              func() error { return pinTo(addr, ofCluster).verify(addr, nil, ofCluster) },
		"first contact":        func() error { return firstContact(Config{Roots: roots}) },
		"authority's identity": func() error { return firstContact(Config{Fingerprint: new(api.FingerprintOf(chain[2]))}) },
	}
	now := time.Now()
	for offset, want := range map[time.Duration]string{
		0: "", -2 * 24 * time.Hour: "probably behind", -20 * year: "probably behind",
		8 * 24 * time.Hour: "otherwise, tell your administrator that the certificate has expired", 30 * year: "if the clock is ahead",
	} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(now.Add(offset)))
			for name, check := range checks {
				err := check()
				e, _ := errors.AsType[*api.Error](err)
				named := e != nil && strings.Contains(e.Hint, want) &&
					strings.Contains(e.Message, "clock says "+time.Now().UTC().Format(time.DateTime))
				if want == "" && err != nil || want != "" && !named {
					t.Errorf("%s, with a clock that is off by %v: %v", name, offset, err)
				}
			}

			// These are wrong at any time.
			otherHost := Trust{}.verify(addressOf("other.test:8443"), roots, chain)
			stranger := Trust{}.verify(addr, x509.NewCertPool(), chain)
			if otherHost == nil || stranger == nil || errors.Is(errors.Join(otherHost, stranger), errDates) {
				t.Errorf("with a clock that is off by %v: %v, and %v", offset, otherHost, stranger)
			}
		})
	}
}

func TestKeyOutlivesTheCorrectionOfAClock(t *testing.T) {
	now := time.Now()
	for _, offset := range []time.Duration{-20 * year, 2 * 24 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(now.Add(offset)))
			key, err := NewKey()
			if err != nil || now.Before(key.cert.NotBefore) || now.After(key.cert.NotAfter) {
				t.Errorf("a key from a clock that was off by %v is not valid now: %v", offset, err)
			}
		})
	}
}

func TestClockThatIsAheadEndsNoStoredSession(t *testing.T) {
	store := OpenStore(t.TempDir(), addressOf("gateway.test:8443"))
	sess := api.Session{Deadline: time.Now().Add(-year), DeadlineLeft: api.Seconds(time.Hour)}
	if err := store.writeJSON(sessionFile, sess); err != nil || !store.mayHaveSession() {
		t.Errorf("a session with an hour left counts as over: %v", err)
	}

	written := time.Now().Add(-2 * time.Hour)
	if err := os.Chtimes(store.Path(sessionFile), written, written); err != nil || store.mayHaveSession() {
		t.Errorf("two hours later, it still counts: %v", err)
	}
}
