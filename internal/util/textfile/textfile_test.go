// SPDX-License-Identifier: Apache-2.0

package textfile

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"unicode/utf8"
)

func TestEncodings(t *testing.T) {
	for _, text := range []string{
		"s3cret", "s3cret\r\n", "x", "pässword 🔑", mark, mark + "s3cret", mark + "пароль", mark + "合言葉です\r\n",
	} {
		want := bytes.TrimPrefix([]byte(text), []byte(mark))
		if got := Decode([]byte(text)); !bytes.Equal(got, want) {
			t.Errorf("%q in UTF-8: %q", text, got)
		}
		for _, e := range wide {
			file, err := e.NewEncoder().Bytes([]byte(text))
			if got := Decode(file); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%q in %v: %q, %v", text, e, got, err)
			}
		}
	}
}

func TestJoinedCertificates(t *testing.T) {
	const block = "-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----\n"
	if got := Decode([]byte(mark + block + mark + block)); string(got) != block+block {
		t.Errorf("%q", got)
	}
}

func TestBinarySecretsStay(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	for _, start := range []string{"", "\x00", "a\x00", "\xff\xfe", "\xfe\xff", mark} {
		for range 200 {
			secret := make([]byte, 32)
			_, _ = random.Read(secret) // it never fails
			copy(secret, start)
			if got := Decode(secret); !bytes.Equal(got, secret) {
				t.Fatalf("%x became %x", secret, got)
			}
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte("\xff\xfea\x00"))
	f.Fuzz(func(t *testing.T, file []byte) {
		if got := Decode(file); !bytes.Equal(got, file) && !utf8.Valid(got) {
			t.Errorf("%q is neither unchanged nor UTF-8", got)
		}
	})
}
