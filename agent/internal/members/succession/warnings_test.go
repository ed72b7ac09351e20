// SPDX-License-Identifier: Apache-2.0

package succession

import (
	"crypto/x509"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/gossip/pki"
)

func TestOnlyAnOldSiteIsWarnedOfOldClients(t *testing.T) {
	early := time.Date(2026, time.December, 31, 12, 0, 0, 0, time.UTC)
	late := time.Date(2027, time.January, 3, 0, 0, 0, 0, time.UTC)
	bySecret := func(node *pki.Identity) error {
		return node.JoinBySecret(strings.Repeat("s", 32), false, func() error { return nil })
	}

	for name, site := range map[string]struct {
		founded time.Time
		found   func(*pki.Identity) error
		warned  bool
	}{
		"an old site":              {early, (*pki.Identity).NewRoot, true},
		"a new site":               {late, (*pki.Identity).NewRoot, false},
		"a new site with a secret": {late, bySecret, false},
	} {
		dir := t.TempDir()
		if err := os.Chmod(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		node, err := pki.Open(pki.Config{Dir: dir, Name: "node", Hosts: func() []string { return nil },
			Now: func() time.Time { return site.founded }})
		if err != nil {
			t.Fatal(err)
		}
		if err := site.found(node); err != nil {
			t.Fatal(err)
		}
		k := New(Config{Node: node})

		own := &x509.Certificate{Raw: []byte("own"), RawSubjectPublicKeyInfo: []byte("own")}
		next := Gateway{Address: "gateway:8443", Chain: []*x509.Certificate{own}, Anchor: own}
		selfMade := summary{Anchor: k.root(), Root: k.root()}

		said := ""
		for _, warning := range k.warnings(view{authority: true}, selfMade, next) {
			said += warning.Text + "\n"
		}
		if strings.Contains(said, "their client") != site.warned || !strings.Contains(said, "old ca.pem") {
			t.Errorf("%s is told:\n%s", name, said)
		}
	}
}
