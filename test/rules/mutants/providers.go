// SPDX-License-Identifier: Apache-2.0

package main

// providerMutants has the promises about the habits of single providers.
var providerMutants = []mutant{
	{"providers: all get PKCE in the device flow", "agent/identity/openid/device.go",
		"v.scopes, false, &a", "v.scopes, true, &a", inOpenID},
	{"providers: a session gains the second factor of another", "agent/identity/openid/idtoken.go",
		"delete(claims, name)", "_ = name", inOpenID},
	{"providers: a refusal at userinfo confirms a session", "agent/identity/openid/refresh.go",
		" || s.profile.RefusesAtUserInfo", "", inOpenID},
}
