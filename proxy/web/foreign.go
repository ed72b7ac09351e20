// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"strings"
)

// foreignPrefixes begin the names of headers in which applications expect something from their proxy.
var foreignPrefixes = []string{
	"x-curfew-", "x-forwarded-", "x-original-", "remote-", "x-remote-", "x-webauth-", "x-auth-request-",
	"x-authenticated-", "x-authentik-", "x-pomerium-", "x-vouch-", "x-goog-authenticated-user-", "x-goog-iap-",
	"x-amzn-oidc-", "x-ms-client-principal", "x-ms-token-", "cf-access-", "tailscale-user-", "x-tailscale-",
	"teleport-jwt-", "oidc-", "mellon-", "shib-", "x-proxy-", "x-consumer-", "x-token-user-", "ssl-client-",
	"x-ssl-client-", "x-client-cert", "client-cert", "x-envoy-",
}

// foreignNames are the other such headers. X-Auth-Token and X-User-Id are missing on purpose: the pages of
// applications send those themselves.
var foreignNames = setOf(
	// The user.
	"x-user x-username x-email x-groups x-auth-username x-auth-userid x-auth-subject x-auth-groups x-auth-roles",
	"x-sso-user x-userinfo auth-user sm-user oam-remote-user iv-user iv-groups eppn x-client-dn x-client-verify",
	// The client's address.
	"forwarded forwarded-for x-forwarded x-real-ip x-client-ip client-ip true-client-ip x-true-client-ip",
	"x-cluster-client-ip x-originating-ip cf-connecting-ip cf-connecting-ipv6 cf-pseudo-ipv4 fastly-client-ip",
	"fly-client-ip x-azure-clientip x-azure-socketip x-appengine-user-ip cloudfront-viewer-address proxy-client-ip",
	"wl-proxy-client-ip x-proxyuser-ip",
	// The URL. CGI programs take Proxy for the variable HTTP_PROXY.
	"x-rewrite-url x-host x-scheme x-url-scheme x-script-name script-name front-end-https proxy",
)

func setOf(lines ...string) map[string]bool {
	set := map[string]bool{}
	for name := range strings.FieldsSeq(strings.Join(lines, " ")) {
		set[name] = true
	}
	return set
}

// removeForeign removes the headers of a client that only a proxy may set, and those that the application names.
func (a *Application) removeForeign(h http.Header) {
	for name := range h {
		if a.isForeign(name) {
			delete(h, name)
		}
	}
}

// contentOf returns the entry of Headers for a header of a client.
func (a *Application) contentOf(name string) (content string, found bool) {
	for own, content := range a.Headers {
		if sameHeader(name, own) {
			return content, true
		}
	}
	return "", false
}

func (a *Application) isForeign(name string) bool {
	if content, found := a.contentOf(name); found {
		return content != "keep"
	}
	plain := make([]byte, 0, 64)
	for i := range len(name) {
		plain = append(plain, plainByte(name[i]))
	}
	for _, prefix := range foreignPrefixes {
		if len(plain) >= len(prefix) && string(plain[:len(prefix)]) == prefix {
			return true
		}
	}
	return foreignNames[string(plain)]
}

// sameHeader reports whether an application could take two names for the same. Many do not tell X_Curfew_User or
// X.Curfew.User from X-Curfew-User.
func sameHeader(a, b string) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range len(a) {
		if plainByte(a[i]) != plainByte(b[i]) {
			return false
		}
	}
	return true
}

// plainByte returns a letter in lower case, a digit as it is, and a dash for all else.
func plainByte(c byte) byte {
	switch {
	case 'a' <= c && c <= 'z' || '0' <= c && c <= '9':
		return c
	case 'A' <= c && c <= 'Z':
		return c - 'A' + 'a'
	}
	return '-'
}
