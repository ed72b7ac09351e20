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
	for founded, want := range map[time.Time]bool{
		time.Date(2026, time.December, 31, 12, 0, 0, 0, time.UTC): true,
		time.Date(2027, time.January, 3, 0, 0, 0, 0, time.UTC):    false,
	} {
		dir := t.TempDir()
		if err := os.Chmod(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		node, err := pki.Open(pki.Config{Dir: dir, Name: "node", Hosts: func() []string { return nil },
			Now: func() time.Time { return founded }})
		if err != nil {
			t.Fatal(err)
		}
		if err := node.NewRoot(); err != nil {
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
		if strings.Contains(said, "their client") != want || !strings.Contains(said, "old ca.pem") {
			t.Errorf("a site from %s is told:\n%s", founded.Format(time.DateOnly), said)
		}
	}
}
