// SPDX-License-Identifier: Apache-2.0

package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"slices"
	"time"
)

// derivedRootsBegin is the start of the validity of every root that derives from a secret.
var derivedRootsBegin = time.Date(2025, time.January, 1, 0, 0, 0, 0, time.UTC)

// deriveRoot returns the root of the cluster with a secret. Clients and tokens name a root by its hash, so all nodes
// and all releases must derive the same bytes.
func deriveRoot(secret string) (certificate, privateKey, error) {
	raw, err := hkdf.Key(sha256.New, []byte(secret), nil, "curfew-cluster-root-1", 32)
	if err != nil {
		return certificate{}, privateKey{}, fmt.Errorf("derive the root key: %w", err)
	}
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), raw)
	if err != nil { // for one secret in four billion
		return certificate{}, privateKey{}, fmt.Errorf("derive the root key: %w; choose another secret", err)
	}
	public, _ := key.PublicKey.Bytes() // never fails for a parsed key
	id := sha256.Sum256(public)
	begin := derivedRootsBegin
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), SubjectKeyId: id[:20], NotBefore: begin, NotAfter: begin.AddDate(100, 0, 0),
		Subject:  pkix.Name{Organization: []string{organization}, CommonName: fmt.Sprintf("Curfew root %x", id[:8])},
		KeyUsage: x509.KeyUsageCertSign, IsCA: true, MaxPathLenZero: true, BasicConstraintsValid: true,
	}
	// Without a source of randomness, the signature is that of RFC 6979.
	der, err := x509.CreateCertificate(nil, template, template, &key.PublicKey, key)
	if err != nil {
		return certificate{}, privateKey{}, fmt.Errorf("sign the root: %w", err)
	}
	root, err := x509.ParseCertificate(der)
	return certificate{root}, privateKey{key}, err
}

// JoinBySecret makes this node an authority of the cluster whose root derives from a random secret. It needs no other
// node. A member keeps its key, unless it was removed or its files are a copy. Any other node gets a new key; prepare
// is called before that, and can still refuse. A new secret leaves the known members behind, as NewRootWithout does.
func (i *Identity) JoinBySecret(members []Removal, secret string, copied bool, prepare func() error) error {
	root, rootKey, err := deriveRoot(secret)
	if err != nil {
		return err
	}
	old := i.load()
	sameCluster := old.Root.Certificate != nil && rootKey.PublicKey.Equal(old.Root.PublicKey)
	_, removed := i.Removal(old.id())
	needsKey := !sameCluster || removed || copied
	if !needsKey && old.RootKey.PrivateKey != nil {
		return nil
	}

	known := newRemovals(i.RemovedSince(time.Time{}, maxRemovals), root, i.cfg.Now()) // none of another cluster
	if !sameCluster {
		// Prepare may delete the list of members. So the notes come first, and the next attempt finds them on the disk.
		if known, err = readRemovals(i.cfg.Dir, root, i.cfg.Now()); err != nil {
			return err
		}
		if err := known.noteMayServe(slices.Concat(i.MayServe(), members), rootKey, i.cfg.Now()); err != nil {
			return err
		}
		if err := i.writeBeside(known); err != nil {
			return err
		}
	}

	next := old
	if needsKey {
		if next, err = newState(); err != nil {
			return err
		}
		if !copied { // see JoinAsCopy
			if err := next.succeed(old); err != nil {
				return err
			}
		}
		if err := prepare(); err != nil {
			return err
		}
	}
	return i.change(func(s *state) (*removals, error) {
		*s = *next
		s.Root, s.RootKey = root, rootKey
		return &known, i.renewSelf(s, true, true)
	})
}
