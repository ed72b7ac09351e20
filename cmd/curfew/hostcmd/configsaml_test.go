// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// rsaPair returns a certificate and its key in one file.
func rsaPair(t *testing.T) []byte {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}

	return slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}))
}

func TestCheckRefusesSAMLFilesThatStopAnAgent(t *testing.T) {
	const text = "providers: [{name: corp, type: saml, issuer: idp, metadata_file: idp.xml, certificate: sp, key: sp}]\n" +
		"services: [{name: db, upstream: '127.0.0.1:7', allow: 'true'}]"
	const metadata = `<EntityDescriptor xmlns="urn:oasis:names:tc:SAML:2.0:metadata" entityID="idp"><IDPSSODescriptor>
<KeyDescriptor><KeyInfo xmlns="http://www.w3.org/2000/09/xmldsig#"><X509Data><X509Certificate>AA==</X509Certificate>
</X509Data></KeyInfo></KeyDescriptor>
<SingleSignOnService Binding="urn:oasis:names:tc:SAML:2.0:bindings:HTTP-Redirect" Location="https://idp.example/sso"/>
</IDPSSODescriptor></EntityDescriptor>`
	pair := string(rsaPair(t))
	curve := selfsigned.NewIssuer(t).For(t, "gw.test")

	for _, tc := range []struct{ metadata, pair, want string }{
		{metadata, pair, ""},
		{"<html><body>Sign in</body></html>", pair, "metadata_file: "},
		{"", pair, "metadata_file: "},
		{strings.Replace(metadata, `"idp"`, `"other"`, 1), pair, `no entity matches the configured issuer "idp"`},
		{metadata, string(curve.Full()) + string(curve.Key), "is not an RSA key"},
	} {
		dir := t.TempDir()
		for name, content := range map[string]string{"curfew.yaml": text, "idp.xml": tc.metadata, "sp": tc.pair} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		hooks := configHooks(t.Context(), false)
		hooks.SkipFiles = false
		_, err := config.Load(filepath.Join(dir, "curfew.yaml"), hooks)
		if (err != nil) != (tc.want != "") || (err != nil && !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("got %v, want %q", err, tc.want)
		}
	}
}
