// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/curfew-proxy/curfew/agent/jose"
	"github.com/curfew-proxy/curfew/agent/session"
)

const maxGroups = 2000

// IdentityOf returns the user whom the claims of a verified token describe. See Config.GroupsClaim.
func IdentityOf(c jose.Claims, issuer, groupsClaim string) (id session.Identity, err error) {
	id.Issuer = issuer
	var errs [7]error
	id.Subject, errs[0] = c.Subject()
	id.Name, errs[1] = displayName(c)
	id.Email, errs[2] = c.Text("email")
	id.ACR, errs[3] = c.Text("acr")
	id.AMR, errs[4] = c.Texts("amr")
	id.AuthTime, errs[5] = c.Instant("auth_time")
	id.Groups, errs[6] = groupsOf(c, groupsClaim)
	if err := errors.Join(errs[:]...); err != nil {
		return session.Identity{}, err
	}
	if id.Email != jose.Printable(id.Email) { // without the hidden characters, it would be the address of somebody else
		id.Email = ""
	}
	upn := userName(c, "upn")
	if id.UserName = cmp.Or(userName(c, "preferred_username"), upn); !strings.EqualFold(upn, id.UserName) {
		id.UPN = upn
	}
	for _, s := range append([]string{id.ACR}, id.AMR...) {
		if !jose.IsPrintable(s) || len(s) > jose.MaxText {
			return session.Identity{}, errors.New("claim acr or amr is too long or not printable")
		}
	}
	return id, nil
}

// userName returns the name in a claim, or nothing if the claim is not a printable text.
func userName(c jose.Claims, claim string) string {
	name, err := c.Text(claim)
	if err != nil || name != jose.Printable(name) {
		return ""
	}
	return name
}

func displayName(c jose.Claims) (string, error) {
	for _, claim := range []string{"name", "preferred_username"} {
		if s, err := c.Text(claim); s != "" || err != nil {
			return jose.Printable(s), err
		}
	}
	return "", nil
}

// groupsOf returns the user's groups, all or none: a policy can refuse the members of a group, so no group may be missing.
func groupsOf(c jose.Claims, claim string) ([]string, error) {
	raw, err := c.At(claim)
	if err != nil {
		return nil, err
	}
	if raw == nil && c["_claim_names"] != nil { // claims that the provider has left out (OpenID Connect Core 1.0, section 5.6.2)
		omitted, err := jose.ParseClaims(c["_claim_names"])
		if _, found := omitted[claim]; found || err != nil {
			return nil, fmt.Errorf("claim %s is not in the token but elsewhere (_claim_names): the user is in too many groups", claim)
		}
	}
	groups, err := jose.Texts(claim, raw)
	if err != nil {
		return nil, err
	}
	if len(groups) > maxGroups {
		return nil, fmt.Errorf("claim %s has more than %d groups", claim, maxGroups)
	}
	for _, g := range groups {
		if g == "" || len(g) > jose.MaxText || !jose.IsPrintable(g) {
			return nil, fmt.Errorf("claim %s has a group that is empty, too long or not printable", claim)
		}
	}
	return groups, nil
}
