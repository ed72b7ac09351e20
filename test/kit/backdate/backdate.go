// SPDX-License-Identifier: Apache-2.0

// Package backdate makes the certificates of a node look old, so that no test has to change a clock.
package backdate

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"os"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

const identityFile = "/cluster/identity.json"

// Certificates issues those of a stopped node again, as of some days ago. Node and authority are state directories.
func Certificates(t testing.TB, node, authority string, days int) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		kit.Check(t, err)
	}
	read := func(dir string) (fields map[string]json.RawMessage) {
		body, err := os.ReadFile(dir + identityFile)
		check(err)
		check(json.Unmarshal(body, &fields))
		return fields
	}
	decode := func(field json.RawMessage) (der []byte) {
		check(json.Unmarshal(field, &der))
		return der
	}

	identity := read(node)
	root, err := x509.ParseCertificate(decode(identity["root"]))
	check(err)
	rootKey, err := x509.ParseECPrivateKey(decode(read(authority)["root_key"]))
	check(err)

	for _, name := range []string{"certificate", "gateway"} {
		if identity[name] == nil {
			continue
		}
		cert, err := x509.ParseCertificate(decode(identity[name]))
		check(err)
		cert.NotBefore = cert.NotBefore.AddDate(0, 0, -days)
		cert.NotAfter = cert.NotAfter.AddDate(0, 0, -days)

		der, err := x509.CreateCertificate(rand.Reader, cert, root, cert.PublicKey, rootKey)
		check(err)
		identity[name], err = json.Marshal(der)
		check(err)
	}

	body, err := json.Marshal(identity)
	check(err)
	check(os.WriteFile(node+identityFile, body, 0o600))
}
