// SPDX-License-Identifier: Apache-2.0

package dialout

import (
	"bytes"
	"crypto/x509"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/pki"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newNode(t testing.TB) *pki.Identity {
	dir := must(os.MkdirTemp(t.TempDir(), ""))
	node := must(pki.Open(pki.Config{Dir: dir, Name: "gw", Hosts: func() []string { return nil }}))
	return must(node, node.NewRoot())
}

func TestAConnectorIsNoNodeAndNoGateway(t *testing.T) {
	node, now := newNode(t), time.Now()
	own := must(node.Certificate()).Leaf
	want := Grant{Name: "a", Labels: Labels{"env": "prod"}}.ClaimsFor("a", nil, 7)
	leaf := must(x509.ParseCertificate(must(must(AuthorityOf(node)).Issue(want, own.RawSubjectPublicKeyInfo, now))))
	if got, err := Verify(leaf, node.Root(), now); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(node.Root())
	failure := func(_ any, err error) error { return err }
	for what, err := range map[string]error{
		"as a node":             failure(node.Verify([]*x509.Certificate{leaf, node.Root()})),
		"as a gateway":          failure(leaf.Verify(x509.VerifyOptions{Roots: roots})),
		"in another cluster":    failure(Verify(leaf, newNode(t).Root(), now)),
		"after its end":         failure(Verify(leaf, node.Root(), now.Add(certificateLife+time.Minute))),
		"if it is a node's own": failure(Verify(own, node.Root(), now)),
	} {
		if err == nil {
			t.Errorf("the certificate is accepted %s", what)
		}
	}
}

func TestGenerationsGrowWhateverTheClockSays(t *testing.T) {
	first := Generation(0).Next(time.Now())
	second := first.Next(time.Now().Add(-time.Hour))
	id := RemovalID("a", second)
	if second <= first || !pki.IsID(id) || GenerationOf(pki.Removal{Node: id, Name: "a"}) != second ||
		GenerationOf(pki.Removal{Node: id, Name: "b"}) != 0 {
		t.Errorf("%d follows %d, with the ID %s", second, first, id)
	}
}

// No text gives another grant than the one that the authority has made.
func FuzzRedeem(f *testing.F) {
	a := &Authority{secret: []byte("secret")}
	made := Grant{ID: "1", Name: "web*", Labels: Labels{"a": "b", "c": "d"}, MaxNames: 2, Expires: 100, Generation: 1}
	for _, change := range []func(*Grant){func(*Grant) {}, func(g *Grant) { g.ID = "2" }, func(g *Grant) { g.Name = "*" },
		func(g *Grant) { g.Labels = Labels{"a": "b,c=d"} }, func(g *Grant) { g.MaxNames++ },
		func(g *Grant) { g.Expires++ }, func(g *Grant) { g.Generation++ }} {
		token := Token{Addresses: []string{"a:1"}, Root: "r", Grant: made, Secret: a.Secret(made)}
		change(&token.Grant)
		f.Add(token.Text())
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := a.Redeem(text, time.Unix(0, 0)); err == nil && !reflect.DeepEqual(got, made) {
			t.Errorf("%+v", got)
		}
	})
}

func FuzzReceive(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x02{}payload"))
	f.Add([]byte("\xff\xff\xff\xff{}"))
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(data)
		if err := Receive(r, 255, new(Hello)); err == nil && len(data)-r.Len() != 4+int(data[3]) {
			t.Errorf("%d bytes are left", r.Len())
		}
	})
}
