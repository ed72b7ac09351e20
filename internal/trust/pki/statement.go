// SPDX-License-Identifier: Apache-2.0

package pki

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
)

// Statement is data that a node has signed, so that other nodes can pass it on.
type Statement struct {
	Data        []byte `json:"data"`
	Certificate []byte `json:"certificate"`
	Signature   []byte `json:"signature"`
}

func (s Statement) digest() []byte {
	sum := sha256.Sum256(append([]byte("curfew-statement-1\n"), s.Data...))
	return sum[:]
}

// SignStatement signs data with the key of this node.
func (i *Identity) SignStatement(data []byte) (s Statement, err error) {
	return i.load().signStatement(data)
}

func (s *state) signStatement(data []byte) (signed Statement, err error) {
	if s.Own.Certificate == nil {
		return signed, ErrNotMember
	}
	signed = Statement{Data: data, Certificate: s.Own.Raw}
	signed.Signature, err = ecdsa.SignASN1(rand.Reader, s.Key.PrivateKey, signed.digest())
	return signed, err
}

// Author returns the ID of the node of this cluster that has signed a statement. It checks neither removals nor the
// time: the statement of a node that is switched off outlives its certificate.
func (i *Identity) Author(s Statement) (id string, err error) {
	root := i.load().Root.Certificate
	if root == nil {
		return "", ErrNotMember
	}
	leaf, err := s.signer()
	if err != nil {
		return "", err
	}
	return verifyNode([]*x509.Certificate{leaf}, root, leaf.NotAfter)
}

// signer checks the signature, and returns the certificate of its key. It does not check who has issued that.
func (s Statement) signer() (*x509.Certificate, error) {
	leaf, err := x509.ParseCertificate(s.Certificate)
	if err != nil {
		return nil, fmt.Errorf("statement certificate: %w", err)
	}
	key, ok := leaf.PublicKey.(*ecdsa.PublicKey)
	if !ok || !ecdsa.VerifyASN1(key, s.digest(), s.Signature) {
		return nil, errors.New("invalid statement signature")
	}
	return leaf, nil
}
