// SPDX-License-Identifier: Apache-2.0

package jose

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func TestAssertionHasNoSHA1UnderFIPSOnly(t *testing.T) {
	kit.UnderFIPSOnly(t, func() {
		pair := selfsigned.Certificate(t, "client.localhost")
		der, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		file := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Leaf.Raw})
		file = append(file, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})...)

		signer, err := NewAssertionSigner(file, "")
		if err != nil {
			t.Fatal(err)
		}
		token, err := signer.Sign("curfew", "https://idp.localhost")
		if err != nil {
			t.Fatal(err)
		}

		encoded, _, _ := strings.Cut(token, ".")
		header, _ := base64.RawURLEncoding.DecodeString(encoded) // the check fails, too
		if !strings.Contains(string(header), `"x5t#S256"`) || strings.Contains(string(header), `"x5t"`) {
			t.Errorf("the header is %s", header)
		}
	})
}
