// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

// IssuerURL is the usual name of an Issuer. Nobody connects to it.
const IssuerURL = "https://idp.localhost"

// Issuer signs the tokens of machines. It needs no server, so agents on all hosts can use it.
type Issuer struct {
	Key  *jwt.Key
	Name string // in the configuration
	URL  string
	Keys string // the setting by which agents get the public key
}

// NewIssuer returns an issuer with a new key.
func NewIssuer(t testing.TB) *Issuer {
	t.Helper()

	key := jwt.NewKey(t, "k")
	file := filepath.Join(t.TempDir(), "keys")
	kit.Check(t, os.WriteFile(file, jwt.Set(key), 0o600))
	return &Issuer{Key: key, Name: "ci", URL: IssuerURL, Keys: fmt.Sprintf("jwks_file: %q", file)}
}

// YAML returns the section "machines" for Config.Extra. More has further settings, such as "idle: 1m".
func (i *Issuer) YAML(more ...string) string {
	return fmt.Sprintf("\nmachines: [{name: %s, issuer: %q, audience: gateway, subjects: ['*'], %s}]\n",
		i.Name, i.URL, strings.Join(append([]string{i.Keys}, more...), ", "))
}

// Token returns a new token for an hour. More has further claims, or other values.
func (i *Issuer) Token(t testing.TB, subject string, more map[string]any) string {
	t.Helper()

	now := time.Now().Unix()
	claims := map[string]any{
		"iss": i.URL, "aud": "gateway", "sub": subject, "jti": rand.Text(), "iat": now, "exp": now + 3600,
	}
	maps.Copy(claims, more)

	payload := kit.Must(json.Marshal(claims))(t)
	return i.Key.Sign(t, i.Key.Header(), string(payload))
}
