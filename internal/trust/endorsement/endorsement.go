// SPDX-License-Identifier: Apache-2.0

// Package endorsement defines the statement that a cluster's root key signs to transfer clients' trust to another
// certificate. It doesn't store anything or use the network.
//
// An authority node only endorses the certificate in its own configuration, never one that another node requests. A
// stolen node can therefore pass endorsements on, but can't obtain its own.
package endorsement

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Lifetime is that of the certificates which the root issues to gateways, so a copy is useful for no longer than those.
const Lifetime = 7 * 24 * time.Hour

// MaxListed limits the endorsements that a node lists, and that a client checks.
const MaxListed = 16

// maxSize limits the text of an endorsement, in bytes.
const maxSize = 32 << 10

// Endorsement says which certificates the gateway of an authority shows. Fields may only be added.
type Endorsement struct {
	// Anchor is a certificate in DER. It is the gateway's own, or that of an authority which may issue it for Host.
	Anchor []byte `json:"anchor"`
	Host   string `json:"host"`
	// Partial means that users can sign in at another member which has another anchor, as in a rolling change.
	Partial bool      `json:"partial,omitempty"`
	Issued  time.Time `json:"issued"`
	// Key is the public key of the cluster's root, as SubjectPublicKeyInfo. Sign sets it.
	Key []byte `json:"key"`
}

var encoding = base64.RawURLEncoding

// Sign returns the endorsement as text: its JSON and the signature, with a dot between them.
func (e Endorsement) Sign(root *ecdsa.PrivateKey) (text string, err error) {
	e.Key, err = x509.MarshalPKIXPublicKey(root.Public())
	if err != nil {
		return "", fmt.Errorf("encode root key: %w", err)
	}
	data, err := json.Marshal(e)
	if err != nil {
		return "", fmt.Errorf("encode endorsement: %w", err)
	}

	signature, err := ecdsa.SignASN1(rand.Reader, root, digest(data))
	if err != nil {
		return "", fmt.Errorf("sign endorsement: %w", err)
	}
	return encoding.EncodeToString(data) + "." + encoding.EncodeToString(signature), nil
}

func digest(data []byte) []byte {
	sum := sha256.Sum256(append([]byte("curfew-endorsement-1\n"), data...))
	return sum[:]
}

// Parse checks the signature and the age of a text from Sign. The caller must check the Signer.
func Parse(text string, now time.Time) (*Endorsement, error) {
	if len(text) > maxSize {
		return nil, errors.New("the endorsement is too long")
	}

	first, second, _ := strings.Cut(text, ".")
	data, dataErr := encoding.DecodeString(first)
	signature, signatureErr := encoding.DecodeString(second)
	e := new(Endorsement)
	if err := errors.Join(dataErr, signatureErr, json.Unmarshal(data, e)); err != nil {
		return nil, fmt.Errorf("decode endorsement: %w", err)
	}

	parsed, _ := x509.ParsePKIXPublicKey(e.Key) // nil after an error
	key, ok := parsed.(*ecdsa.PublicKey)
	if !ok || !ecdsa.VerifyASN1(key, digest(data), signature) {
		return nil, errors.New("invalid endorsement signature")
	}
	if now.Sub(e.Issued).Abs() > Lifetime {
		return nil, errors.New("the endorsement is not valid at this time")
	}
	return e, nil
}

// Signer returns the fingerprint of the cluster's root.
func (e *Endorsement) Signer() api.Fingerprint { return sha256.Sum256(e.Key) }

// Covers reports whether the endorsement is about the chain that a gateway has shown.
func (e *Endorsement) Covers(chain []*x509.Certificate) bool {
	anchor, err := x509.ParseCertificate(e.Anchor)
	if err != nil || e.Host == "" {
		return false
	}

	// Anybody can append a root to a chain, and api.FingerprintOf would take the chain for one of that cluster.
	if root := api.ClusterRoot(chain); root != nil && api.FingerprintOf(root) != api.FingerprintOf(anchor) {
		return false
	}
	if api.FingerprintOf(anchor) == e.Signer() && api.ClusterRoot(chain) == nil { // a member's own key must get no pin
		return false
	}
	if api.FingerprintOf(chain[0]) == api.FingerprintOf(anchor) {
		return true
	}

	opts := x509.VerifyOptions{DNSName: e.Host, Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	opts.Roots.AddCert(anchor)
	for _, c := range chain[1:] {
		opts.Intermediates.AddCert(c)
	}
	_, err = chain[0].Verify(opts)
	return err == nil
}
