// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/groups"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/trust/profile"
)

// IdentityOf returns the user whom the claims of a verified token describe. See Config.GroupsClaim.
func IdentityOf(c jose.Claims, issuer, groupsClaim string) (id session.Identity, err error) {
	id, err1 := authenticationOf(c, issuer)
	n, err2 := namesOf(c)
	list, _, err3 := groupsOf(c, groupsClaim)
	if err := errors.Join(err1, err2, err3); err != nil {
		return session.Identity{}, err
	}
	id.Name, id.UserName, id.Groups = cmp.Or(n.name, n.shortName), n.userName, list
	if !strings.EqualFold(n.upn, n.userName) {
		id.UPN = n.upn
	}

	id = mergeEmail(id, n)
	if claim := profile.VouchClaim(issuer, nil); claim != "" && id.Email != "" {
		id.EmailVouched = vouches(c, claim, id.Email)
		id.EmailDoubted = !id.EmailVouched
	}
	return id, nil
}

// authenticationOf returns the subject of a token, and how and when it was authenticated.
func authenticationOf(c jose.Claims, issuer string) (id session.Identity, err error) {
	id.Issuer = issuer
	var errs [4]error
	id.Subject, errs[0] = c.Subject()
	id.ACR, errs[1] = c.Text("acr")
	id.AMR, errs[2] = c.Texts("amr")
	id.AuthTime, errs[3] = c.Instant("auth_time")
	if err := errors.Join(errs[:]...); err != nil {
		return session.Identity{}, err
	}
	for _, s := range append([]string{id.ACR}, id.AMR...) {
		if !jose.IsPrintable(s) || len(s) > jose.MaxText {
			return session.Identity{}, errors.New("claim acr or amr is too long or not printable")
		}
	}
	return id, nil
}

// knownTime returns the auth_time of an ID token, or the zero Time for 0. Some providers send that for "unknown".
func knownTime(authTime time.Time) time.Time {
	if authTime.Unix() == 0 {
		return time.Time{}
	}
	return authTime
}

// names are the names of a user in an ID token or in userinfo.
type names struct {
	name, shortName      string // for display: the second stands in for the first
	userName, upn, email string
	verified, unverified bool // both are false without the claim email_verified
}

func namesOf(c jose.Claims) (n names, err error) {
	name, err1 := c.Text("name")
	email, err2 := c.Text("email")
	short, _ := c.Text("preferred_username") // without it if it is no text
	n.name, n.shortName = jose.Printable(name), jose.Printable(short)
	if email == jose.Printable(email) { // without the hidden characters, it would be the address of somebody else
		n.email = email
	}
	n.upn = userName(c, "upn")
	n.userName = cmp.Or(userName(c, "preferred_username"), n.upn)
	if raw := c["email_verified"]; raw != nil && string(raw) != "null" {
		n.verified = isTrue(raw)
		n.unverified = !n.verified
	}
	return n, errors.Join(err1, err2)
}

// isTrue reads a claim that should be a boolean. Some providers send a string or a number.
func isTrue(raw json.RawMessage) bool {
	value := strings.Trim(string(raw), `"`)
	return strings.EqualFold(value, "true") || value == "1"
}

// userName returns the name in a claim, or nothing if the claim is not a printable text.
func userName(c jose.Claims, claim string) string {
	name, err := c.Text(claim)
	if err != nil || name != jose.Printable(name) {
		return ""
	}
	return name
}

var errGroupsElsewhere = fmt.Errorf("is stored outside the token (_claim_names): %w", groups.ErrTooMany)

// groupsOf returns the user's groups, and whether the claim is there. It returns all groups or an error: a policy can
// refuse the members of a group, so no group may be missing.
func groupsOf(c jose.Claims, claim string) (list []string, present bool, err error) {
	raw, err := c.At(claim)
	if err != nil {
		return nil, false, err
	}
	if raw == nil && c["_claim_names"] != nil { // claims that the provider has left out (OpenID Connect Core 1.0, section 5.6.2)
		omitted, err := jose.ParseClaims(c["_claim_names"])
		if _, found := omitted[claim]; found || err != nil {
			return nil, false, fmt.Errorf("claim %s %w", claim, errGroupsElsewhere)
		}
	}
	if list, err = groupNames(claim, raw); err != nil {
		return nil, false, err
	}
	if list, err = groups.Clean(list); err != nil {
		return nil, false, fmt.Errorf("claim %s: %w", claim, err)
	}
	return list, raw != nil && string(raw) != "null", nil
}

// groupNames reads a name or a list of names. From a claim whose name says so, it also reads the keys of an object.
// Elsewhere an object is an error, because {"admin": false} must not make an administrator.
func groupNames(claim string, raw json.RawMessage) ([]string, error) {
	var byName map[string]map[string]string
	if !profile.HasGroupsAsKeys(claim) || json.Unmarshal(raw, &byName) != nil {
		return jose.Texts(claim, raw)
	}

	maps.DeleteFunc(byName, func(_ string, grantedBy map[string]string) bool { return grantedBy == nil })
	return slices.Sorted(maps.Keys(byName)), nil
}
