// SPDX-License-Identifier: Apache-2.0

package session

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"time"
)

// Credential identifies a token of an issuer with which sessions of only one client key can be created. So a stolen token is useless.
// Zero means none.
type Credential [16]byte

// CredentialOf returns the Credential of a token. unique is the part of the token that no other token of the issuer has.
func CredentialOf(issuer, unique string) Credential {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d:%s%s", len(issuer), issuer, unique))
	return Credential(sum[:16])
}

// IsZero reports whether c is unset.
func (c Credential) IsZero() bool { return c == Credential{} }

func (c Credential) String() string { return hex.EncodeToString(c[:]) }

// MarshalText implements encoding.TextMarshaler.
func (c Credential) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (c *Credential) UnmarshalText(b []byte) error { return decodeHex(c[:], b) }

// decodeHex decodes hexadecimal digits. It returns an error if their number does not fit.
func decodeHex(to, digits []byte) error {
	if hex.DecodedLen(len(digits)) != len(to) {
		return fmt.Errorf("expected %d hexadecimal digits, got %d", hex.EncodedLen(len(to)), len(digits))
	}
	_, err := hex.Decode(to, digits)
	return err
}

// credentialUsedLocked reports whether the credential of a new session has created a session with another client key.
func (t *Table) credentialUsedLocked(s *Session) bool {
	old := t.byCredential[s.Credential]
	return !s.Credential.IsZero() && old != nil && old.key != s.Key
}

func (t *Table) noteCredentialLocked(e *entry) {
	if !e.Credential.IsZero() {
		t.byCredential[e.Credential] = e
	}
}

// endReplayedLocked ends two sessions that were created with the same credential, but have different client keys. That can happen on
// two nodes at the same time. One of the users has stolen the credential, and it is unknown which one.
func (t *Table) endReplayedLocked(e, other *entry) (endings []Ending) {
	if e.Credential.IsZero() || other == nil || other.key == e.key {
		return nil
	}
	end := End{Reason: ReasonReplayed, At: time.Unix(0, max(e.created, other.created)).UTC()}
	for _, x := range []*entry{e, other} {
		if x.ended == nil {
			endings = append(endings, t.endLocked(x, end))
		}
	}
	return endings
}

// Presented reports whether a session has been created with a credential.
func (t *Table) Presented(c Credential) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byCredential[c] != nil
}
