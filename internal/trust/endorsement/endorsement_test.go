// SPDX-License-Identifier: Apache-2.0

package endorsement

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"strings"
	"testing"
	"time"
)

func FuzzParse(f *testing.F) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		f.Fatal(err)
	}
	now := time.Now()
	good, _ := Endorsement{Host: "gw.test", Issued: now}.Sign(key)
	if _, err := Parse(good, now); err != nil {
		f.Fatal(err)
	}

	other, _ := Endorsement{Host: "other.test", Issued: now}.Sign(key)
	data, _, _ := strings.Cut(other, ".")
	_, signature, _ := strings.Cut(good, ".")
	for _, text := range []string{good, data, data + "." + signature, "e30.", ""} {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		if e, err := Parse(text, now); err == nil && e.Host != "gw.test" {
			t.Errorf("a forged endorsement is valid: %+v", e)
		}
	})
}
