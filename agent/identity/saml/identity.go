// SPDX-License-Identifier: Apache-2.0

package saml

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/crewjam/saml"

	"github.com/curfew-proxy/curfew/agent/identity/groups"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// Providers that also speak WS-Federation begin the names of attributes with one of these.
const (
	soapClaims = "http://schemas.xmlsoap.org/ws/2005/05/identity/claims/"
	wsClaims   = "http://schemas.microsoft.com/"
)

// These are the usual names of attributes: claim types, plain names, and those of the LDAP profile.
var (
	usualNames = []string{wsClaims + "identity/claims/displayname", "displayName",
		"urn:oid:2.16.840.1.113730.3.1.241", "name", "cn", "urn:oid:2.5.4.3", soapClaims + "name"}
	usualEmails    = []string{soapClaims + "emailaddress", "email", "mail", "urn:oid:0.9.2342.19200300.100.1.3"}
	usualUserNames = []string{"urn:oid:1.3.6.1.4.1.5923.1.1.1.6", "eduPersonPrincipalName", "username", "uid",
		"urn:oid:0.9.2342.19200300.100.1.1", soapClaims + "upn"}
	usualGroups = []string{wsClaims + "ws/2008/06/identity/claims/groups", "http://schemas.xmlsoap.org/claims/Group",
		"groups"}
	usualAMR = []string{wsClaims + "claims/authnmethodsreferences"}
)

// omittedGroups is the attribute that some providers send instead of the groups if the user is in too many.
const omittedGroups = wsClaims + "claims/groups.link"

// sessionID returns the ID of the provider's session. An index alone is not enough: providers may use the same for many users. It returns ""
// if there is no index.
func sessionID(nameID, index string) string {
	if index == "" {
		return ""
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %s %s", len(nameID), nameID, index))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// identify returns the user of an assertion. The values pass the same checks as the claims of ID tokens.
func (s *state) identify(a *saml.Assertion) (session.Identity, error) {
	have, names, nameID := attributesOf(a), s.cfg.Attributes, a.Subject.NameID
	if _, omitted := have[omittedGroups]; omitted {
		return session.Identity{}, errors.New("the assertion omits the groups because the user is in too many")
	}
	subject, email := nameID.Value, one(have.first(names.Email, usualEmails))
	if email == "" && nameID.Format == string(saml.EmailAddressNameIDFormat) {
		email = nameID.Value
	}
	if names.Subject != "" {
		subject = one(have[names.Subject])
	} else if nameID.Format == string(saml.TransientNameIDFormat) {
		return session.Identity{}, errors.New("the NameID is transient, so it does not identify the user: choose another format at the provider, or set attributes.subject")
	}
	claims := map[string]any{
		"sub": subject, "name": one(have.first(names.Name, usualNames)), "email": email,
		"amr": have.first(names.AMR, usualAMR), "auth_time": a.AuthnStatements[0].AuthnInstant.Unix(),
	}
	// Some providers put the user principal name into the claim type "name".
	claims["preferred_username"], claims["upn"] = one(have.first("", usualUserNames)), one(have[soapClaims+"upn"])
	if name := one(have[soapClaims+"name"]); claims["upn"] == "" && strings.Contains(name, "@") {
		claims["upn"] = name
	}
	if class := a.AuthnStatements[0].AuthnContext.AuthnContextClassRef; class != nil {
		claims["acr"] = class.Value
	}
	for name, value := range claims {
		if list, ok := value.([]string); value == "" || ok && len(list) == 0 {
			delete(claims, name)
		}
	}
	document, err := json.Marshal(claims)
	if err != nil {
		return session.Identity{}, err
	}
	parsed, err := jose.ParseClaims(document)
	if err != nil {
		return session.Identity{}, err
	}
	user, err := openid.IdentityOf(parsed, s.cfg.Issuer, "groups")
	if err != nil {
		return session.Identity{}, err
	}
	if s.cfg.TrustUnverifiedEmail {
		user = user.WithTrustedEmail()
	}
	user.Groups, err = groups.Clean(have.first(names.Groups, usualGroups))
	return user, err
}

// attributes are the values of an assertion's attributes, by name.
type attributes map[string][]string

func attributesOf(a *saml.Assertion) attributes {
	all := attributes{}
	for _, statement := range a.AttributeStatements {
		for _, attribute := range statement.Attributes {
			for _, v := range attribute.Values {
				all[attribute.Name] = append(all[attribute.Name], v.Value)
			}
		}
	}
	return all
}

// first returns the values of the configured attribute, or of the first of the usual ones that there is.
func (a attributes) first(configured string, usual []string) []string {
	if configured != "" {
		return a[configured]
	}
	for _, name := range usual {
		if values := a[name]; len(values) > 0 {
			return values
		}
	}
	return nil
}

// one returns the only value, or "" if there is none or more than one.
func one(values []string) string {
	if len(values) != 1 {
		return ""
	}
	return values[0]
}
