// SPDX-License-Identifier: Apache-2.0

package profile

import (
	"strings"
	"time"
)

const (
	standard = "standard"

	// wayBack is the time that a browser gets from the password back to the authorization endpoint. If max_age is
	// shorter than that way, the provider asks again.
	wayBack = 10 * time.Second
)

var (
	offline = Offline{Scope: "offline_access"}
	consent = map[string]string{"prompt": "consent"} // OpenID Connect Core 1.0, section 11
)

var table = []Profile{{
	Name:       standard,
	Offline:    Offline{Scope: offline.Scope, Parameters: consent, IfListed: true},
	ForRefresh: "allow the refresh_token grant type and the offline_access scope",
	ForGroups:  "send the groups claim in the ID token or in userinfo",
}, {
	Name:            "entra",
	Issuer:          `^https://(login\.microsoftonline\.(com|us)|login\.partner\.microsoftonline\.cn|sts\.windows\.net)/`,
	Document:        map[string]string{"cloud_instance_name": "."},
	DiscoveryClient: "appid", // lists the application's own signing key
	Offline:         offline,
	VouchClaim:      "xms_edov", // optional; the owner of the address's domain is verified
	Logout:          FrontChannel,
	ForRefresh:      "under API permissions, add offline_access and grant admin consent",
	ForGroups:       "under Token configuration, add the groups claim for the groups assigned to the application",
}, {
	Name:          "okta",
	Issuer:        `^https://[^/]+\.(okta|oktapreview|okta-emea|okta-gov)\.com(/|$)`,
	Document:      map[string]string{"registration_endpoint": `/oauth2/v1/clients"`},
	Offline:       offline,
	Scopes:        []string{"groups"},
	DeniesScopes:  true, // by the access policy of a custom server
	Audience:      CalledEndpoint,
	OnlyAssertion: true,
	Logout:        NoLogout,
	ForRefresh:    "enable the Refresh Token grant type",
	ForGroups:     "set a filter for the groups claim, under Sign On or in the custom authorization server",
}, {
	Name:        "google",
	Issuer:      `^https://accounts\.google\.com$`,
	Offline:     Offline{Parameters: map[string]string{"access_type": "offline", "prompt": "consent"}},
	ClientAuth:  AuthSecretPost, // the device endpoint needs the client ID in the form
	GroupsClaim: "hd",
	Logout:      NoLogout,
	ForRefresh:  "don't leave the consent screen in Testing status, where tokens expire",
	ForGroups:   "use Workspace accounts, whose domain counts as their only group",
}, {
	Name:       "keycloak", // offline_access would make the refresh token outlive a logout
	Document:   map[string]string{"token_endpoint": `/protocol/openid-connect/token"`},
	ForRefresh: "leave Use refresh tokens on, and keep SSO Session Idle longer than revalidate.every",
	ForGroups:  "add a Group Membership mapper for the groups claim, with Full group path off",
}, {
	Name:       "auth0",
	Issuer:     `^https://[^/]+\.auth0\.com/$`,
	Document:   map[string]string{"mfa_challenge_endpoint": "."},
	Offline:    offline,
	Audience:   IssuerURL,
	ForRefresh: "enable the Refresh Token grant type",
	ForGroups:  "use an Action to add a claim to the ID token, and set groups_claim to its name",
}, {
	Name:          "adfs",
	Document:      map[string]string{"access_token_issuer": ".", "token_endpoint": `/adfs/oauth2/token`},
	UserNameClaim: "unique_name",
	Logout:        FrontChannel,
	ForRefresh:    "set the web API's IssueOAuthRefreshTokensTo to AllDevices",
	ForGroups:     "add a rule that issues the groups claim, permit the allatclaims scope, and add it to scopes",
}, {
	Name:       "authentik",
	Document:   map[string]string{"token_endpoint": `/application/o/token/"`},
	Offline:    offline,
	Reuse:      wayBack,
	ReuseAsAge: true, // it takes max_age=0 for no limit, and obeys prompt=login once in a browser's session
	ForRefresh: "add the offline_access scope mapping to the provider",
	ForGroups:  "keep the profile scope mapping, which includes the groups",
	Caveat:     "version 2024.10 keeps refreshing a deactivated user's tokens; check with a test account",
}, {
	Name:       "authelia",
	Document:   map[string]string{"token_endpoint": `/api/oidc/token"`, "authorization_endpoint": `/api/oidc/authoriz`},
	Offline:    offline,
	Scopes:     []string{"groups"},
	Logout:     NoLogout,
	ForRefresh: "give the client the offline_access scope and the refresh_token grant type",
	ForGroups:  "give the client the groups scope",
	Caveat: "some versions keep refreshing a disabled user's tokens and only remove the groups; " +
		"require a group in every rule, and check with a test account",
}, {
	Name: "dex",
	Document: map[string]string{"authorization_endpoint": `/auth"`, "jwks_uri": `/keys"`,
		"device_authorization_endpoint": `/device/code"`},
	Offline:     offline,
	Scopes:      []string{"groups"},
	ClientAuth:  AuthSecretPost, // the device endpoint reads the secret only from the form
	OneToken:    true,
	Logout:      NoLogout,
	ForRefresh:  "use a connector that supports refresh tokens, such as ldap or oidc",
	ForGroups:   "configure groups for the connector",
	BareRefusal: true,
	Caveat: "a refused user looks the same as a broken connector; if two users are refused with no successful " +
		"refresh in between, the second one gets the grace period",
}, {
	Name:          "gitlab",
	Document:      map[string]string{"claims_supported": `"groups_direct"`},
	UserNameClaim: "nickname",
	Logout:        NoLogout,
	ForRefresh:    "no setting is needed",
	ForGroups:     "give the application the openid, profile, and email scopes",
}, {
	Name:                "cognito",
	Issuer:              `^https://(issuer[.-])?cognito-idp\.[^/]+/`,
	GroupsClaim:         "cognito:groups",
	UserNameClaim:       "cognito:username",
	PostLogoutParameter: "logout_uri",
	Logout:              NoLogout,
	ForRefresh:          "keep the refresh token expiration longer than sessions.absolute_timeout",
	ForGroups:           "add users to groups in the user pool",
}, {
	Name: "lemonldap",
	Document: map[string]string{"jwks_uri": `/oauth2/jwks"`, "userinfo_endpoint": `/oauth2/userinfo"`,
		"end_session_endpoint": `/oauth2/logout"`},
	Offline:     Offline{Scope: offline.Scope, Parameters: consent},
	BareRefusal: true,
	Reuse:       5 * time.Second,
	ForRefresh:  "enable the Allow offline access option",
	ForGroups:   "export the groups attribute",
	Caveat: "a refresh only looks up the user if Allow offline access is enabled; otherwise, " +
		"a disabled user stays signed in until the portal session expires",
}, {
	Name: "glewlwyd",
	Document: map[string]string{"authorization_endpoint": `/auth"`, "jwks_uri": `/jwks"`,
		"display_values_supported": `"touch","wap"`, "ui_locales_supported": `^\["en","fr","nl"(,"de")?\]$`},
	RefusesZeroAge: true,
	Untimed:        true,
	ForRefresh:     "allow refresh tokens in the plugin and for the client",
	ForGroups:      "add a user property to the plugin as a mandatory claim named groups",
	Caveat:         "the provider keeps refreshing a disabled user's tokens, so you also need to lock the user",
}, {
	Name:              "gitea",
	Document:          map[string]string{"token_endpoint": `/login/oauth/access_token"`, "jwks_uri": `/login/oauth/keys"`},
	RefusesAtUserInfo: true,
	Logout:            NoLogout,
	ForRefresh:        "no setting is needed",
	ForGroups:         "add users to organizations and teams",
	Caveat:            "unlike a deleted user, a disabled user gets the grace period",
}, {
	Name:       "vault",
	Document:   map[string]string{"token_endpoint": `/identity/oidc/provider/[^/]+/token"`},
	Scopes:     []string{"groups"},
	Reuse:      wayBack,
	ReuseAsAge: true, // it refuses max_age=0, but only after the password
	Logout:     NoLogout,
	ForRefresh: "the provider doesn't issue any, so shorten the agent's sessions.absolute_timeout",
	ForGroups:  "create a groups scope whose template includes the groups claim, and add it to scopes_supported",
}}

// HasGroupsAsKeys reports whether a claim, or a JSON pointer to it, is an object with a key for each group. Zitadel has
// one such claim for the client's project, and one for each project by its ID.
func HasGroupsAsKeys(claim string) bool {
	return strings.Contains(claim, "urn:zitadel:iam:org:project:") && strings.HasSuffix(claim, ":roles")
}

// StandardScope returns the name that OpenID Connect has for a scope. Google lists two of them as URLs in its token
// responses.
func StandardScope(scope string) string {
	switch scope {
	case "https://www.googleapis.com/auth/userinfo.email":
		return "email"
	case "https://www.googleapis.com/auth/userinfo.profile":
		return "profile"
	}
	return scope
}
