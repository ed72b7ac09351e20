// SPDX-License-Identifier: Apache-2.0

// Package fakemesh lets tests observe a mesh.
package fakemesh

import (
	"crypto/x509"
	"net/netip"
)

// Observer is a mesh.Observer that does nothing. Embed it to replace methods.
type Observer struct{}

func (Observer) Refused(string)                        {}
func (Observer) Duplicate(string)                      {}
func (Observer) Untrusted(string, []*x509.Certificate) {}
func (Observer) DistrustedBy(netip.Addr)               {}
