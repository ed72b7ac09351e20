// SPDX-License-Identifier: Apache-2.0

package jwt

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// Event is a security event about one user, for the audience "curfew".
type Event struct {
	Issuer  string
	Subject string         // also the token's jti
	Type    string         // last part of the URI, such as session-revoked
	IsRISC  bool           // the type is one of RISC, not of CAEP
	SubID   map[string]any // nil: Subject at Issuer
	Details map[string]any // members of the event; nil: none
}

// SignEvent returns a Security Event Token (RFC 8417). It was issued now.
func (k *Key) SignEvent(t testing.TB, e Event) string {
	t.Helper()
	if e.Details == nil {
		e.Details = map[string]any{}
	}
	if e.SubID == nil {
		e.SubID = map[string]any{"format": "iss_sub", "iss": e.Issuer, "sub": e.Subject}
	}
	profile := "caep"
	if e.IsRISC {
		profile = "risc"
	}

	claims, err := json.Marshal(map[string]any{
		"iss": e.Issuer, "aud": "curfew", "iat": time.Now().Unix(), "jti": e.Subject,
		"sub_id": e.SubID,
		"events": map[string]any{"https://schemas.openid.net/secevent/" + profile + "/event-type/" + e.Type: e.Details},
	})
	kit.Check(t, err)
	return k.Sign(t, map[string]any{"alg": k.Alg, "kid": k.ID, "typ": "secevent+jwt"}, string(claims))
}
