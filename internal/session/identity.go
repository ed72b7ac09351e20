// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"slices"
	"time"
)

// Identity describes a session's user, as reported by the provider or an administrator. Issuer and Subject together
// identify the user.
//
// Do not modify an Identity that is in a Session.
type Identity struct {
	Issuer   string    `json:"issuer"`
	Subject  string    `json:"subject"`
	Name     string    `json:"name,omitempty"`
	Email    string    `json:"email,omitempty"`
	Groups   []string  `json:"groups,omitempty"`
	ACR      string    `json:"acr,omitempty"`
	AMR      []string  `json:"amr,omitempty"`
	AuthTime time.Time `json:"auth_time,omitzero"`
	// UserName is the name that the user signs in to the provider with: the preferred_username claim, or else upn.
	UserName string `json:"user_name,omitempty"`
	// UPN is the upn claim, if it differs from UserName.
	UPN string `json:"upn,omitempty"`
	// EmailUnverified means that the provider hasn't verified that Email belongs to the user. An unverified address can
	// be used to terminate access, but never to allow it.
	//
	// See Verified.
	EmailUnverified bool `json:"email_unverified,omitempty"`
	// EmailDoubted means that the provider also passes along unverified addresses and didn't vouch for Email, so the
	// address is treated as unverified.
	EmailDoubted bool `json:"email_doubted,omitempty"`
	// EmailVouched means that a provider that passes along unverified addresses vouched for Email, or the administrator
	// trusts the provider's addresses.
	EmailVouched bool `json:"email_vouched,omitempty"`
}

// ErrUnverifiedEmail tells a user with an unverified address why access may have been refused.
var ErrUnverifiedEmail = errors.New("the provider hasn't verified your email address, so policy can't see it; " +
	"verify it with the provider, or ask an administrator to set trust_unverified_email")

// HasUnverifiedEmail reports whether Email could be somebody else's.
func (i Identity) HasUnverifiedEmail() bool { return i.EmailUnverified || i.EmailDoubted }

// Verified returns the identity for rules, applications and grants: without an address that is not verified.
func (i Identity) Verified() Identity {
	if i.HasUnverifiedEmail() {
		i.Email = ""
	}
	return i
}

// Display returns the name of the user for people.
func (i Identity) Display() string {
	switch {
	case i.Name != "":
		return i.Name
	case i.Email != "" && !i.HasUnverifiedEmail():
		return i.Email
	}
	return i.Subject
}

// HasGroup reports whether the identity is in group g.
func (i Identity) HasGroup(g string) bool {
	return slices.Contains(i.Groups, g)
}

// equalIdentity reports whether all fields are equal.
func equalIdentity(a, b Identity) bool {
	return a.Issuer == b.Issuer && a.Subject == b.Subject && a.Name == b.Name && a.Email == b.Email &&
		a.UserName == b.UserName && a.UPN == b.UPN && a.EmailUnverified == b.EmailUnverified &&
		a.EmailDoubted == b.EmailDoubted && a.EmailVouched == b.EmailVouched &&
		a.ACR == b.ACR && slices.Equal(a.Groups, b.Groups) && slices.Equal(a.AMR, b.AMR) && a.AuthTime.Equal(b.AuthTime)
}
