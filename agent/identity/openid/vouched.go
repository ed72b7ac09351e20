// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"strings"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/trust/profile"
)

// DoubtsEmail reports whether an issuer is known to pass on addresses that nobody has checked: see
// session.Identity.EmailDoubted. The name of its profile may be empty.
func DoubtsEmail(issuer, profileName string) bool {
	return profile.VouchClaim(issuer, profile.Named(profileName)) != ""
}

// vouches reports whether a source has an address, and says in a claim or in email_verified that it is checked.
func vouches(c jose.Claims, claim, email string) bool {
	n, _ := namesOf(c) // a claim of the wrong type counts as none
	return email != "" && strings.EqualFold(n.email, email) && (n.verified || isTrue(c[claim]))
}

// mergeEmailTrust sets EmailVouched and EmailDoubted. EarlierEmail is the user's address before the report.
func (s *state) mergeEmailTrust(user session.Identity, earlierEmail string, r report) session.Identity {
	claim := profile.VouchClaim(s.cfg.Issuer, s.profile)
	if claim == "" || user.Email == "" {
		user.EmailVouched = false
		user.EmailDoubted = false
		return user
	}

	// Only ID tokens have the claim, and a refresh can come without one.
	stays := user.EmailVouched && r.token["email"] == nil && strings.EqualFold(user.Email, earlierEmail)
	isVouched := vouches(r.token, claim, user.Email) || vouches(r.userInfo, claim, user.Email)

	user.EmailVouched = s.cfg.TrustUnverifiedEmail || isVouched || stays
	user.EmailDoubted = !user.EmailVouched
	return user
}
