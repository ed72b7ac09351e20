// SPDX-License-Identifier: Apache-2.0

//go:build linux

package compat

import (
	"fmt"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

const scimSecret = "0123456789abcdef0123456789abcdef"

// scimYAML configures the SCIM client "hr", for users who sign in with an issuer's tokens.
func scimYAML(t *testing.T, issuer *harness.Issuer) string {
	secret := kit.TempFile(t, "secret", scimSecret)

	return issuer.YAML() +
		fmt.Sprintf("scim: [{name: hr, issuer: %q, token_file: %q, user_name: subject}]", issuer.URL, secret)
}
