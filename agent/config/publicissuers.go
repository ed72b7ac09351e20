// SPDX-License-Identifier: Apache-2.0

// SPDX-License-Identifier: Apache-2.0

package config

import (
	"slices"
	"strings"
)

// publicIssuers are the providers at which anybody can register, without a trailing slash.
var publicIssuers = []string{
	"https://accounts.google.com",
	"https://appleid.apple.com",
	"https://codeberg.org",
	"https://gitea.com",
	"https://gitlab.com",
	"https://login.microsoftonline.com/9188040d-6c67-4c5b-b112-36a304b66dad/v2.0", // personal Microsoft accounts
}

func isPublic(p Provider) bool {
	return slices.Contains(publicIssuers, strings.TrimSuffix(p.Issuer, "/"))
}

// sampleGroup returns a group for a hint. At Google, a user's only group is the Workspace domain.
func sampleGroup(p Provider) string {
	if strings.Contains(p.Issuer, "google") {
		return "example.com"
	}
	return "my-group"
}
