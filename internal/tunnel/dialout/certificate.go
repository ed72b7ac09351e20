// SPDX-License-Identifier: Apache-2.0

package dialout

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// unit is in the subject of a connector's certificate. No node accepts it from another node.
	unit = "connector"

	certificateLife = 90 * 24 * time.Hour
	renewAfter      = 7 * 24 * time.Hour
	backdate        = 24 * time.Hour // for clocks that differ
)

// description is the attribute of a subject that has the Claims, in JSON.
var description = asn1.ObjectIdentifier{2, 5, 4, 13}

// Claims is what an authority says about a connector.
type Claims struct {
	Name   string `json:"name"`
	Labels Labels `json:"labels,omitempty"`
	// Holder is equal for connectors that may stand in for each other. A name has one holder at a time.
	Holder     string     `json:"holder"`
	Token      string     `json:"token"`     // the ID of the one with which it has joined
	MaxNames   int        `json:"max_names"` // of that token
	Generation Generation `json:"generation,omitempty"`
}

// ClaimsFor returns the claims of a connector that joins with a name and a key.
func (g Grant) ClaimsFor(name string, key []byte, generation Generation) Claims {
	holder := []byte(g.Labels.String() + "\n")
	if g.IsPattern() {
		holder = append(holder, key...)
	}
	return Claims{Name: name, Labels: g.Labels, Holder: fmt.Sprintf("%.10x", sha256.Sum256(holder)), Token: g.ID,
		MaxNames: g.MaxNames, Generation: generation}
}

// Verify returns the claims in a connector's certificate. It does not check removals.
func Verify(leaf, root *x509.Certificate, now time.Time) (c Claims, err error) {
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	options.Roots.AddCert(root)
	if _, err := leaf.Verify(options); err != nil {
		return c, fmt.Errorf("connector certificate: %w", err)
	}
	for _, attribute := range leaf.Subject.Names {
		text, _ := attribute.Value.(string)
		if attribute.Type.Equal(description) && slices.Equal(leaf.Subject.OrganizationalUnit, []string{unit}) {
			err = json.Unmarshal([]byte(text), &c)
			return c, err
		}
	}
	return c, errors.New("not a connector certificate")
}

// RenewalTime returns when a connector should ask for its next certificate.
func RenewalTime(leaf *x509.Certificate) time.Time { return leaf.NotBefore.Add(backdate + renewAfter) }
