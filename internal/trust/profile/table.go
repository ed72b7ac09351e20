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
	ForRefresh: "allow the grant type refresh_token and the scope offline_access",
	ForGroups:  "send the claim groups, in the ID token or in userinfo",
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
	ForRefresh:    "switch on the grant type Refresh Token",
	ForGroups:     "set a filter for the claim groups, under Sign On or at the custom authorization server",
}, {
	Name:        "google",
	Issuer:      `^https://accounts\.google\.com$`,
	Offline:     Offline{Parameters: map[string]string{"access_type": "offline", "prompt": "consent"}},
	ClientAuth:  AuthSecretPost, // the device endpoint needs the client ID in the form
	GroupsClaim: "hd",
	Logout:      NoLogout,
	ForRefresh:  "keep the consent screen out of the status Testing, in which tokens expire",
	ForGroups:   "use Workspace accounts, whose domain counts as their only group",
}, {
	Name:       "keycloak", // offline_access would make the refresh token outlive a logout
	Document:   map[string]string{"token_endpoint": `/protocol/openid-connect/token"`},
	ForRefresh: "leave Use refresh tokens on, and keep SSO Session Idle above revalidate.every",
	ForGroups:  "add a mapper of the type Group Membership for the claim groups, with Full group path off",
}, {
	Name:       "auth0",
	Issuer:     `^https://[^/]+\.auth0\.com/$`,
	Document:   map[string]string{"mfa_challenge_endpoint": "."},
	Offline:    offline,
	Audience:   IssuerURL,
	ForRefresh: "switch on the grant type Refresh Token",
	ForGroups:  "let an Action add a claim to the ID token, and name it in groups_claim",
}, {
	Name:          "adfs",
	Document:      map[string]string{"access_token_issuer": ".", "token_endpoint": `/adfs/oauth2/token`},
	UserNameClaim: "unique_name",
	Logout:        FrontChannel,
	ForRefresh:    "set IssueOAuthRefreshTokensTo of the web API to AllDevices",
	ForGroups:     "issue the claim groups by a rule, permit the scope allatclaims, and add it to scopes",
}, {
	Name:       "authentik",
	Document:   map[string]string{"token_endpoint": `/application/o/token/"`},
	Offline:    offline,
	Reuse:      wayBack,
	ReuseAsAge: true, // it takes max_age=0 for no limit, and obeys prompt=login once in a browser's session
	ForRefresh: "add the scope mapping offline_access to the provider",
	ForGroups:  "keep the scope mapping profile, which has the groups",
	Caveat:     "version 2024.10 refreshes the tokens of a deactivated user; try it with a test account",
}, {
	Name:       "authelia",
	Document:   map[string]string{"token_endpoint": `/api/oidc/token"`, "authorization_endpoint": `/api/oidc/authoriz`},
	Offline:    offline,
	Scopes:     []string{"groups"},
	Logout:     NoLogout,
	ForRefresh: "give the client the scope offline_access and the grant type refresh_token",
	ForGroups:  "give the client the scope groups",
	Caveat: "some versions refresh the tokens of a disabled user, who then only loses the groups; " +
		"name a group in each rule, and try it with a test account",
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
	ForGroups:   "configure the groups of the connector",
	BareRefusal: true,
	Caveat: "a refused user and a broken connector look alike; " +
		"if two users are refused with no good refresh in between, the second one has the grace time",
}, {
	Name:          "gitlab",
	Document:      map[string]string{"claims_supported": `"groups_direct"`},
	UserNameClaim: "nickname",
	Logout:        NoLogout,
	ForRefresh:    "no setting is needed",
	ForGroups:     "give the application the scopes openid, profile and email",
}, {
	Name:                "cognito",
	Issuer:              `^https://(issuer[.-])?cognito-idp\.[^/]+/`,
	GroupsClaim:         "cognito:groups",
	UserNameClaim:       "cognito:username",
	PostLogoutParameter: "logout_uri",
	Logout:              NoLogout,
	ForRefresh:          "keep the expiration of refresh tokens above sessions.absolute_timeout",
	ForGroups:           "add the users to groups of the user pool",
}, {
	Name: "lemonldap",
	Document: map[string]string{"jwks_uri": `/oauth2/jwks"`, "userinfo_endpoint": `/oauth2/userinfo"`,
		"end_session_endpoint": `/oauth2/logout"`},
	Offline:     Offline{Scope: offline.Scope, Parameters: consent},
	BareRefusal: true,
	Reuse:       5 * time.Second,
	ForRefresh:  "switch on the option Allow offline access",
	ForGroups:   "export the attribute groups",
	Caveat: "a refresh looks the user up only with the option Allow offline access; " +
		"without it, a disabled user stays until the session at the portal ends",
}, {
	Name: "glewlwyd",
	Document: map[string]string{"authorization_endpoint": `/auth"`, "jwks_uri": `/jwks"`,
		"display_values_supported": `"touch","wap"`, "ui_locales_supported": `^\["en","fr","nl"(,"de")?\]$`},
	RefusesZeroAge: true,
	Untimed:        true,
	ForRefresh:     "allow refresh tokens in the plugin and for the client",
	ForGroups:      "add a property of the users to the plugin, as the mandatory claim groups",
	Caveat:         "the provider goes on refreshing the tokens of a disabled user, so lock that user, too",
}, {
	Name:              "gitea",
	Document:          map[string]string{"token_endpoint": `/login/oauth/access_token"`, "jwks_uri": `/login/oauth/keys"`},
	RefusesAtUserInfo: true,
	Logout:            NoLogout,
	ForRefresh:        "no setting is needed",
	ForGroups:         "add the users to organizations and teams",
	Caveat:            "a disabled user also gets the grace time, unlike a deleted one",
}, {
	Name:       "vault",
	Document:   map[string]string{"token_endpoint": `/identity/oidc/provider/[^/]+/token"`},
	Scopes:     []string{"groups"},
	Reuse:      wayBack,
	ReuseAsAge: true, // it refuses max_age=0, but only after the password
	Logout:     NoLogout,
	ForRefresh: "there are none, so shorten the agent's sessions.absolute_timeout",
	ForGroups:  "make a scope groups whose template has the claim groups, and add it to scopes_supported",
}}

// HasGroupsAsKeys reports whether a claim, or a JSON pointer to it, is an object with a key for each group. Zitadel has
// one such claim for the client's project, and one for each project by its ID.
func HasGroupsAsKeys(claim string) bool {
	return strings.Contains(claim, "urn:zitadel:iam:org:project:") && strings.HasSuffix(claim, ":roles")
}
