// SPDX-License-Identifier: Apache-2.0

package session

import "errors"

// Match selects the sessions to which a message of a provider applies. All fields that are set must match. The zero Match matches
// nothing.
type Match struct {
	Issuer  string
	Subject string
	SID     string // a session at the provider; needs Issuer
	Email   string // case does not matter
	Name    string // see Identity.HasName
	ID      ID
	// Unnamed selects only sessions without a SID. It needs Issuer, and Subject or Email.
	Unnamed bool
}

// Recheck asks for the provider and policy to be queried again about some sessions.
type Recheck struct {
	Match
	// Harmless means that the change can't take access away. Otherwise, a session ends if its provider can't be queried.
	Harmless bool `json:",omitempty"`
}

// Check returns an error if fields are missing.
func (m Match) Check() error {
	if m.Subject == "" && m.SID == "" && m.Email == "" && m.Name == "" && m.ID.IsZero() {
		return errors.New("there is neither a subject nor a session")
	}
	if m.SID != "" && m.Issuer == "" {
		return errors.New("there is a provider session, but no provider")
	}
	if m.Unnamed && (m.Subject+m.Email == "" || m.Issuer == "" || m.SID != "") {
		return errors.New("unnamed sessions need a subject and a provider")
	}
	return nil
}

// Matches reports whether m selects a session.
func (m Match) Matches(s *Session) bool {
	to := target{issuer: m.Issuer, subject: m.Subject, sid: m.SID, name: m.Name, email: m.Email}
	if m.Unnamed {
		to.sid = UnnamedSID
	}
	return m.Check() == nil && to.includes(&s.Identity, s.SID) && (m.ID.IsZero() || s.ID == m.ID)
}
