// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"slices"
	"time"
)

// Identity describes the user of a session, as the provider or an operator reported it. Issuer and Subject together identify the user.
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
	// UserName is the name with which the user signs in at the provider: the claim preferred_username, or else upn.
	UserName string `json:"user_name,omitempty"`
	// UPN is the claim upn, if it differs from UserName.
	UPN string `json:"upn,omitempty"`
	// EmailUnverified means that the provider has not checked that Email belongs to the user. Such an address selects
	// whom to end, and never whom to let in.
	//
	// See Verified.
	EmailUnverified bool `json:"email_unverified,omitempty"`
	// EmailDoubted means that the provider also passes on unchecked addresses, and didn't vouch for Email. Such an
	// address counts as unverified.
	EmailDoubted bool `json:"email_doubted,omitempty"`
	// EmailVouched means that such a provider has vouched for Email, or the operator trusts its addresses.
	EmailVouched bool `json:"email_vouched,omitempty"`
}

// ErrUnverifiedEmail tells a user with an unverified address why access may have been refused.
var ErrUnverifiedEmail = errors.New("the provider has not verified your address, so policy does not see it; " +
	"verify it there, or ask the operator for trust_unverified_email")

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
