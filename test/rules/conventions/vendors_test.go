// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// What differs between providers is data in one table.
func TestOnlyTheTableNamesProviders(t *testing.T) {
	vendor := regexp.MustCompile(`(?i)\b(entra|okta|keycloak|auth0|ad ?fs|authentik|authelia|dex|gitlab|cognito|` +
		`lemonldap|glewlwyd|gitea|zitadel|hydra)\b|\bGoogle\b[^.]`)
	for _, dir := range []string{"agent", "cmd", "internal", "proxy"} {
		err := filepath.WalkDir(filepath.Join("../../..", dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") ||
				strings.HasSuffix(path, "profile/table.go") ||
				strings.Contains(path, "/demoprovider/") || // it is a provider, and imports a vendor's library
				strings.HasSuffix(path, "config/publicissuers.go") || // it lists sites, not the behavior of products
				strings.HasSuffix(path, "web/foreign.go") { // it names the headers of other proxies, not providers
				return err
			}
			source, err := os.ReadFile(path)
			if name := vendor.Find(source); name != nil {
				t.Errorf("%s names %s: add a field to the table in internal/trust/profile", path, name)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
