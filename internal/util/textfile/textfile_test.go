// SPDX-License-Identifier: Apache-2.0

package textfile

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"unicode/utf8"
)

// Secrets are stored data: a file must give the key that release 324844d4 read from it, or an error.
func TestKeysStayTheSameOrAreRefused(t *testing.T) {
	const block = "-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----\n"
	for name, tc := range map[string]struct {
		file, released string
		refusal        error
	}{
		"UTF-8":                   {"pässword 🔑\r\n", "pässword 🔑\r\n", nil},
		"UTF-8 with a mark":       {Mark + "合言葉", "合言葉", nil},
		"only a mark":             {Mark, "", nil},
		"Latin-1":                 {"p\xe4ss", "p\xe4ss", nil},
		"UTF-16":                  {"\xff\xfes\x00\xe4\x00\r\x00\n\x00", "sä\r\n", nil},
		"UTF-16, big-endian":      {"\xfe\xff\x00s\x04\x3f", "sп", nil},
		"UTF-16, cut off":         {"\xff\xfes\x003", "\xff\xfes\x003", nil},
		"binary":                  {"\x81\x93\x01\xf7", "\x81\x93\x01\xf7", nil},
		"binary with a zero":      {"a\x00\x81\x93\x01\xf7\xc2\x10", "a\x00\x81\x93\x01\xf7\xc2\x10", nil},
		"binary after FF FE, odd": {"\xff\xfe\x81\x93\x01", "\xff\xfe\x81\x93\x01", nil},

		"binary after FF FE":        {"\xff\xfe\x81\x93", "\xff\xfe\x81\x93", errAmbiguous},
		"binary after FE FF":        {"\xfe\xff\x81\x93", "\xfe\xff\x81\x93", errAmbiguous},
		"UTF-16 with ideographs":    {"\xff\xfe\x08\x54\n\x00", "合\n", errAmbiguous},
		"UTF-16 without a mark":     {"s\x003\x00", "s3", errAmbiguous},
		"the same, big-endian":      {"\x00s\x003", "s3", errAmbiguous},
		"UTF-32":                    {"\xff\xfe\x00\x00s\x00\x00\x00", "s", errAmbiguous},
		"UTF-32, big-endian":        {"\x00\x00\xfe\xff\x00\x00\x00s", "s", errAmbiguous},
		"UTF-32 without a mark":     {"s\x00\x00\x00", "s", errAmbiguous},
		"joined UTF-16":             {"\xff\xfea\x00\n\x00\xff\xfeb\x00", "a\nb", errAmbiguous},
		"binary after UTF-8's mark": {Mark + "\x81\x93", Mark + "\x81\x93", errStrayMark},
		"two marks":                 {Mark + Mark + "s3", "s3", errStrayMark},
		"joined tokens":             {"a\n" + Mark + "b\n", "a\nb\n", errStrayMark},
		"joined certificates":       {Mark + block + Mark + block, block + block, errStrayMark},
	} {
		got, err := DecodeKey([]byte(tc.file))
		if err != tc.refusal || err == nil && string(got) != tc.released {
			t.Errorf("%s: %q, %v; want %q, %v", name, got, err, tc.released, tc.refusal)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte("\xff\xfea\x00"))
	f.Fuzz(func(t *testing.T, file []byte) {
		if got, _ := DecodeKey(file); !bytes.Equal(got, file) && !utf8.Valid(got) {
			t.Errorf("%q is neither unchanged nor UTF-8", got)
		}
	})
}

func TestBinarySecretsStayOrAreRefused(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	for _, start := range []string{"", "\x00", "a\x00", "\xff\xfe", "\xfe\xff", Mark} {
		for range 200 {
			secret := make([]byte, 32)
			_, _ = random.Read(secret) // it never fails
			copy(secret, start)
			if got, err := DecodeKey(secret); err == nil && !bytes.Equal(got, secret) {
				t.Fatalf("%x became %x", secret, got)
			}
		}
	}
}
