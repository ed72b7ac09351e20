// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"crypto/hmac"
	"crypto/sha256"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func TestShortAccessTokenUnderFIPSOnly(t *testing.T) {
	kit.UnderFIPSOnly(t, func() {
		if v := newVerifications(&Transmitter{}); len(v.key) != sha256.Size {
			t.Errorf("the key is %x", v.key)
		}
	})
}

// One node checks the states of another, which can run an earlier release.
func TestKeyOfVerificationsStays(t *testing.T) {
	sender := &Transmitter{Issuer: "i", Audience: "a", Tokens: []string{"t"}}
	sender.Access.Token = "short"

	mac := hmac.New(sha256.New, []byte("short"))
	mac.Write([]byte("curfew stream verification\x00i\x00a\x00t\x00"))
	if !hmac.Equal(newVerifications(sender).key, mac.Sum(nil)) {
		t.Error("the key has changed")
	}
}
