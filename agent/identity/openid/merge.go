// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// report is what a provider says about a user at a sign-in or a refresh. A source that says nothing is nil.
type report struct {
	token, userInfo jose.Claims
	first           jose.Claims // the ID token of the sign-in
	emailInDoubt    bool        // userinfo has failed, and would have had the claim email_verified
}

// merge returns the user with the names and groups in a report, and updates sources. Names that no source has stay.
func (s *state) merge(user session.Identity, r report, sources *GroupSources) (session.Identity, error) {
	inToken, err1 := s.namesIn(r.token)
	inUserInfo, _ := s.namesIn(r.userInfo) // a claim of the wrong type counts as none
	list, err2 := s.mergeGroups(user.Groups, r, sources)
	if err := errors.Join(err1, err2); err != nil {
		return user, err
	}
	user.Groups = list
	user.Name = cmp.Or(inToken.name, inUserInfo.name, user.Name, inToken.shortName, inUserInfo.shortName)
	if name := cmp.Or(inToken.userName, inUserInfo.userName); name != "" {
		if user.Name == user.UserName { // it stood in for the claim name
			user.Name = cmp.Or(inToken.name, inUserInfo.name, inToken.shortName, inUserInfo.shortName)
		}
		user.UserName = name
	}
	if user.UPN = cmp.Or(inToken.upn, inUserInfo.upn, user.UPN); strings.EqualFold(user.UPN, user.UserName) {
		user.UPN = ""
	}
	earlierEmail := user.Email
	user = mergeEmail(user, inToken, inUserInfo)
	if r.emailInDoubt && !inToken.verified {
		user.EmailUnverified = user.Email != ""
	}
	user.EmailUnverified = user.EmailUnverified && !s.cfg.TrustUnverifiedEmail
	return s.mergeEmailTrust(user, earlierEmail, r), nil
}

// mergeEmail takes the address of the first source that has one. The claim email_verified counts in each source with
// this address or with none, and false wins.
func mergeEmail(user session.Identity, sources ...names) session.Identity {
	if i := slices.IndexFunc(sources, func(n names) bool { return n.email != "" }); i >= 0 {
		if !strings.EqualFold(user.Email, sources[i].email) {
			user.EmailUnverified = false
		}
		user.Email = sources[i].email
	}
	var verified, unverified bool
	for _, n := range sources {
		same := strings.EqualFold(n.email, user.Email)
		verified = verified || n.verified && same
		unverified = unverified || n.unverified && (same || n.email == "")
	}
	user.EmailUnverified = user.Email != "" && (unverified || user.EmailUnverified && !verified)
	return user
}

// namesIn returns the names in one source.
func (s *state) namesIn(c jose.Claims) (names, error) {
	n, err := namesOf(c)
	if s.cfg.UserNameClaim != "" {
		n.upn = cmp.Or(n.upn, n.userName) // it still finds the user
		n.userName = userName(c, s.cfg.UserNameClaim)
	} else if n.userName == "" && s.profile.UserNameClaim != "" {
		n.userName = userName(c, s.profile.UserNameClaim)
	}
	return n, err
}
