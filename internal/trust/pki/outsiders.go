// SPDX-License-Identifier: Apache-2.0

package pki

import (
	"crypto/x509"
	"errors"
	"time"
)

// This file is for programs that trust a cluster without being members, such as connectors.

// Root returns the root certificate, or nil if this node belongs to no cluster. The caller must not modify it.
func (i *Identity) Root() *x509.Certificate { return i.load().Root.Certificate }

// VerifyMember returns the ID of the node with a chain, which must end in the root with the hash cluster. It does not
// check removals.
func VerifyMember(chain []*x509.Certificate, cluster string, now time.Time) (id string, err error) {
	if len(chain) != 2 || hashOf(chain[1]) != cluster {
		return "", errors.New("the node that responded belongs to another cluster")
	}
	return verifyNode(chain, chain[1], now)
}

// Verify returns an error unless the key of a root has signed the removal.
func (r Removal) Verify(root *x509.Certificate) error { return r.check(certificate{root}) }
