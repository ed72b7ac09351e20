// SPDX-License-Identifier: Apache-2.0

package api

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

// Fingerprint is the SHA-256 hash of the SubjectPublicKeyInfo in the certificate that clients use to identify an agent.
// See FingerprintOf.
type Fingerprint [sha256.Size]byte

// These are Problem.About when some clients can't follow a change to the agent's certificate or main port.
const (
	AboutNewCertificate = "new certificate"
	AboutNewPort        = "new port"
)

const fingerprintPrefix = "sha256:"

// FingerprintOf returns the fingerprint of the agent that shows this chain, its own certificate first. It is the fingerprint of the
// ClusterRoot, if there is one: all nodes of a cluster have the same. Otherwise it is that of the agent's own certificate. It does not
// check the chain.
func FingerprintOf(chain ...*x509.Certificate) Fingerprint {
	c := chain[0]
	if root := ClusterRoot(chain); root != nil {
		c = root
	}
	return sha256.Sum256(c.RawSubjectPublicKeyInfo)
}

// AuthorityOf returns the last authority of a chain by which the first certificate is valid for host, or nil. Its
// fingerprint proves nothing without the check of the host, and outlasts renewals only if it is a root. The result is
// nil for a chain with a ClusterRoot, whose fingerprint outlasts them anyway.
func AuthorityOf(host string, chain []*x509.Certificate) *x509.Certificate {
	if host == "" || ClusterRoot(chain) != nil {
		return nil
	}
	opts := x509.VerifyOptions{DNSName: host, Intermediates: x509.NewCertPool()}
	for _, c := range chain[1:] {
		opts.Intermediates.AddCert(c)
	}
	for _, c := range slices.Backward(chain[1:]) {
		opts.Roots = x509.NewCertPool()
		opts.Roots.AddCert(c)
		if _, err := chain[0].Verify(opts); err == nil && c.IsCA {
			return c
		}
	}
	return nil
}

// rootOrganization is in the subject of the roots that internal/trust/pki makes.
const rootOrganization = "Curfew"

// IsOfCluster reports whether a certificate says that it is the root of a cluster, or was issued by one.
func IsOfCluster(c *x509.Certificate) bool {
	return slices.Contains(c.Subject.Organization, rootOrganization)
}

// ClusterRoot returns the root certificate of a cluster with which a chain ends, or nil. It does not check the chain.
func ClusterRoot(chain []*x509.Certificate) *x509.Certificate {
	last := chain[len(chain)-1]
	if len(chain) > 1 && last.IsCA && IsOfCluster(last) {
		return last
	}
	return nil
}

// ParseFingerprint reads 64 hexadecimal digits, which may begin with "sha256:" and have colons between them.
func ParseFingerprint(s string) (f Fingerprint, err error) {
	digits := strings.ReplaceAll(strings.TrimPrefix(strings.ToLower(strings.TrimSpace(s)), fingerprintPrefix), ":", "")
	b, err := hex.DecodeString(digits)
	if err != nil || len(b) != len(f) {
		return f, fmt.Errorf("fingerprint %q: expected sha256: followed by 64 hexadecimal digits", s)
	}
	copy(f[:], b)
	return f, nil
}

func (f Fingerprint) String() string { return fingerprintPrefix + hex.EncodeToString(f[:]) }

// MarshalText implements encoding.TextMarshaler.
func (f Fingerprint) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (f *Fingerprint) UnmarshalText(b []byte) (err error) {
	*f, err = ParseFingerprint(string(b))
	return err
}
