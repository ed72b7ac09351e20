// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
)

func wantForbidden(t *testing.T, what string, err error, in string) {
	t.Helper()
	var e *api.Error
	if !errors.As(err, &e) || e.Code != api.CodeForbidden || e.Hint == "" || !strings.Contains(e.Message, in) {
		t.Errorf("%s: %v; want it refused with a hint, and %q", what, err, in)
	}
}

func TestFirstContact(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	right := api.FingerprintOf(a.cert.Leaf)
	wrong := right
	wrong[0]++
	base := func() Config { return Config{Home: t.TempDir(), Agent: a.addr} }

	cfg := base()
	_, err := Connect(t.Context(), cfg)
	wantForbidden(t, "nobody to ask", err, right.String())
	cfg.Fingerprint = &wrong
	_, err = Connect(t.Context(), cfg)
	wantForbidden(t, "the wrong fingerprint", err, right.String())

	cfg = base()
	cfg.Confirm = func(f api.Fingerprint) (bool, error) { return false, nil }
	_, err = Connect(t.Context(), cfg)
	wantForbidden(t, "the user says no", err, "not trusted")

	var asked api.Fingerprint
	cfg.Confirm = func(f api.Fingerprint) (bool, error) { asked = f; return true, nil }
	agent, err := Connect(t.Context(), cfg)
	if err != nil || agent.Trust.Pin == nil || *agent.Trust.Pin != right || asked != right {
		t.Fatalf("the user says yes: %+v, %v", agent, err)
	}
	cfg.Confirm = func(api.Fingerprint) (bool, error) { t.Error("asked again"); return false, nil }
	if _, err := Connect(t.Context(), cfg); err != nil {
		t.Errorf("the second time: %v", err)
	}

	cfg = base()
	cfg.Roots = a.roots
	if agent, err = Connect(t.Context(), cfg); err != nil || agent.Trust.Pin != nil {
		t.Errorf("a certificate that the roots vouch for: %+v, %v", agent, err)
	}
}

func TestChangedKeyIsRefused(t *testing.T) {
	for _, byName := range []bool{false, true} {
		a, stop := newFakeAgent(t, "127.0.0.1:0")
		fp := api.FingerprintOf(a.cert.Leaf)
		cfg := Config{Home: t.TempDir(), Agent: a.addr, Fingerprint: &fp}
		if byName {
			cfg.Fingerprint, cfg.Roots = nil, a.roots
		}
		if _, err := Connect(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		stop()
		b, _ := newFakeAgent(t, a.addr.String()) // another key at the same address
		agent, err := Connect(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		want := "HAS CHANGED"
		if byName {
			want = "not valid"
		}
		_, err = agent.Info(t.Context())
		wantForbidden(t, "a request", err, want)

		other := api.FingerprintOf(b.cert.Leaf)
		cfg.Fingerprint = &other
		_, err = Connect(t.Context(), cfg)
		want = "is already trusted with"
		if byName {
			want = "is trusted through"
		}
		wantForbidden(t, "another fingerprint", err, want)
		cfg.Forget = true
		if agent, err = Connect(t.Context(), cfg); err != nil || *agent.Trust.Pin != other {
			t.Errorf("with --forget: %v", err)
		}
	}
}

// cluster makes an authority and another node of a cluster.
func cluster(t *testing.T, now func() time.Time) (authority, node *pki.Identity) {
	t.Helper()
	open := func(name string) *pki.Identity {
		dir := filepath.Join(t.TempDir(), name)
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		i, err := pki.Open(pki.Config{Dir: dir, Name: name, Hosts: func() []string { return []string{name} }, Now: now})
		if err != nil {
			t.Fatal(err)
		}
		return i
	}
	authority, node = open("a"), open("b")
	if err := authority.NewRoot(); err != nil {
		t.Fatal(err)
	}
	token, err := authority.NewToken([]string{"a:1"}, time.Hour, 1)
	if err != nil {
		t.Fatal(err)
	}
	err = node.Join(t.Context(), token, func(_ context.Context, _ string, verify func([]*x509.Certificate) error) (io.ReadWriteCloser, error) {
		shown, err := authority.Certificate()
		if err != nil {
			return nil, err
		}
		here, there := net.Pipe()
		go func() { _, _, _ = authority.Admit(there, func(string) error { return nil }) }() // Join gets the error
		return here, verify(chainOf(t, shown))
	}, func(string, string) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	return authority, node
}

func chainOf(t *testing.T, c *tls.Certificate) (chain []*x509.Certificate) {
	t.Helper()
	for _, der := range c.Certificate {
		parsed, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		chain = append(chain, parsed)
	}
	return chain
}

// A client knows a cluster by its root. A removed node can pose as a gateway until its certificate expires, and with no other one.
func TestRootOfAClusterIsPinned(t *testing.T) {
	addr, err := ParseAddress("gateway")
	if err != nil {
		t.Fatal(err)
	}
	authority, node := cluster(t, time.Now)
	first := chainOf(t, authority.Gateway())
	pin, err := fingerprint(addr, first)
	if err != nil {
		t.Fatal(err)
	}
	trust := Trust{Pin: &pin}
	if err := trust.verify(addr, nil, chainOf(t, node.Gateway())); err != nil {
		t.Errorf("another node of the cluster: %v", err)
	}
	stranger, expired := cluster(t, func() time.Time { return time.Now().Add(-8 * 24 * time.Hour) })
	old := chainOf(t, expired.Gateway())
	nodeCert, err := node.Certificate()
	if err != nil {
		t.Fatal(err)
	}
	oldPin := api.FingerprintOf(old...)
	for name, tt := range map[string]struct {
		trust Trust
		chain []*x509.Certificate
		want  string
	}{
		"a certificate of 8 days ago":         {Trust{Pin: &oldPin}, old, "expired"},
		"a node certificate":                  {trust, chainOf(t, nodeCert), "not valid"},
		"a stranger's, with the root":         {trust, []*x509.Certificate{chainOf(t, stranger.Gateway())[0], first[1]}, "not valid"},
		"another cluster's":                   {trust, chainOf(t, newGateway(t)), "Someone may be intercepting"},
		"the same cluster's, after its reset": {trust, chainOf(t, reset(t, authority)), "claims to replace the old one"},
	} {
		wantForbidden(t, name, tt.trust.verify(addr, nil, tt.chain), tt.want)
	}
}

func newGateway(t *testing.T) *tls.Certificate {
	authority, _ := cluster(t, time.Now)
	return authority.Gateway()
}

func reset(t *testing.T, authority *pki.Identity) *tls.Certificate {
	t.Helper()
	if err := authority.NewRoot(); err != nil {
		t.Fatal(err)
	}
	return authority.Gateway()
}

func TestParseAddress(t *testing.T) {
	for in, want := range map[string]string{
		"host": "host:8443", "Host:1": "host:1", "https://host": "host:8443", "https://host:9/": "host:9", "[::1]:9": "[::1]:9", "::1": "[::1]:8443",
		"": "", "http://host": "", "https://a@host": "", "host/path": "", "host:0": "", "host:99999": "", "host?x": "", "https://": "",
	} {
		a, err := ParseAddress(in)
		if (err == nil) != (want != "") || err == nil && a.String() != want {
			t.Errorf("ParseAddress(%q) = %v, %v; want %q", in, a, err, want)
		}
	}
}

func FuzzParseAddress(f *testing.F) {
	for _, seed := range []string{"host", "[::1]:9", "https://a:1/", "..:1", "a/../../b"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		a, err := ParseAddress(s)
		if err != nil {
			return
		}
		if back, err := ParseAddress(a.String()); err != nil || back != a {
			t.Fatalf("%q became %q, then %q (%v)", s, a, back, err)
		}
		if d := a.dirName(); strings.ContainsAny(d, "/\\:") || d == "." || d == ".." {
			t.Fatalf("%q has the directory %q", s, d)
		}
	})
}
