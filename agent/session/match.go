// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"strings"
)

// Match selects the sessions to which a message of a provider applies. All fields that are set must match. The zero Match matches
// nothing.
type Match struct {
	Issuer  string
	Subject string
	SID     string // a session at the provider; needs Issuer
	Email   string // case does not matter
	Name    string // see Identity.HasName
	ID      ID
	// Unnamed selects only sessions without a SID. It needs Issuer and Subject.
	Unnamed bool
}

// Check returns an error if fields are missing.
func (m Match) Check() error {
	if m.Subject == "" && m.SID == "" && m.Email == "" && m.Name == "" && m.ID.IsZero() {
		return errors.New("there is neither a subject nor a session")
	}
	if m.SID != "" && m.Issuer == "" {
		return errors.New("there is a session of a provider, but no provider")
	}
	if m.Unnamed && (m.Subject == "" || m.Issuer == "" || m.SID != "") {
		return errors.New("unnamed sessions need a subject and a provider")
	}
	return nil
}

// Matches reports whether m selects a session.
func (m Match) Matches(s *Session) bool {
	return m.Check() == nil && (m.Issuer == "" || s.Identity.Issuer == m.Issuer) && (m.Subject == "" || s.Identity.Subject == m.Subject) &&
		(m.SID == "" || s.SID == m.SID) && (m.Email == "" || strings.EqualFold(s.Identity.Email, m.Email)) && (m.ID.IsZero() || s.ID == m.ID) &&
		(!m.Unnamed || s.SID == "") && (m.Name == "" || s.Identity.HasName(m.Name))
}
