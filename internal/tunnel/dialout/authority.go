// SPDX-License-Identifier: Apache-2.0

package dialout

import (
	"crypto/ecdsa"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/pki"
)

// Authority makes the tokens and the certificates of connectors, with the cluster's root key.
type Authority struct {
	root   *x509.Certificate
	key    *ecdsa.PrivateKey
	secret []byte
}

// AuthorityOf returns pki.ErrNotAuthority for a node without the root key.
func AuthorityOf(node *pki.Identity) (*Authority, error) {
	der, err := node.RootKey()
	if err != nil {
		return nil, err
	}
	key, err := x509.ParseECPrivateKey(der)
	return &Authority{node.Root(), key, der}, err
}

// Secret returns Token.Secret for a grant.
func (a *Authority) Secret(g Grant) []byte {
	mac := hmac.New(sha256.New, a.secret)
	fmt.Fprintf(mac, "%s %q %q %q %d %d %d", TokenPrefix, g.ID, g.Name, g.Labels, g.MaxNames, g.Expires, g.Generation)
	if g.Replace {
		fmt.Fprint(mac, " replace")
	}
	return mac.Sum(nil)[:16]
}

// Redeem returns the grant of a token that an authority has made, and that has not expired. It does not check removals.
func (a *Authority) Redeem(text string, now time.Time) (Grant, error) {
	t, err := ParseToken(text)
	if err != nil {
		return Grant{}, err
	}
	t.Grant.Replace = !hmac.Equal(t.Secret, a.Secret(t.Grant)) // the secret must then fit with it
	if t.Grant.Check() != nil || !hmac.Equal(t.Secret, a.Secret(t.Grant)) {
		return Grant{}, errors.New("the token is corrupt or belongs to another cluster")
	}
	if expires := time.Unix(t.Grant.Expires, 0); now.After(expires) {
		return Grant{}, fmt.Errorf("the token expired at %s", expires.UTC().Format(time.RFC3339))
	}
	return t.Grant, nil
}

// Issue returns a certificate for a SubjectPublicKeyInfo, in DER. No client accepts it from a gateway.
func (a *Authority) Issue(c Claims, key []byte, now time.Time) ([]byte, error) {
	public, _ := x509.ParsePKIXPublicKey(key) // nil after an error
	if _, ok := public.(*ecdsa.PublicKey); !ok {
		return nil, errors.New("the connector's key is not an ECDSA key")
	}
	claims, _ := json.Marshal(c) // strings and numbers: never fails
	return x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: pkix.Name{OrganizationalUnit: []string{unit}, CommonName: "Curfew connector",
			ExtraNames: []pkix.AttributeTypeAndValue{{Type: description, Value: string(claims)}}},
		NotBefore: now.Add(-backdate), NotAfter: now.Add(certificateLife),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, a.root, public, a.key)
}
