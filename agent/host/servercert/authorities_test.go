// SPDX-License-Identifier: Apache-2.0

package servercert

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// OpenSSL accepts a server by the root of its certificate, and not by the certificate itself.
func TestAuthoritiesEndWithTheRoot(t *testing.T) {
	made := selfsigned.NewIssued(t)
	own := selfsigned.Chain(made.Intermediate, made.Root)
	for name, tc := range map[string]struct{ file, want []byte }{
		"with the root":             {selfsigned.Chain(made.Leaf, made.Intermediate, made.Root), own},
		"in the wrong order":        {selfsigned.Chain(made.Leaf, made.Root, made.Intermediate), own},
		"a root that nobody knows":  {selfsigned.Chain(made.Leaf, made.Intermediate), nil},
		"without its intermediates": {selfsigned.Chain(made.Leaf, made.Root), nil},
	} {
		s := &Source{}
		if err := s.Set(tc.file, made.Key); err != nil {
			t.Fatal(err)
		}
		if got := s.Authorities(); string(got) != string(tc.want) {
			t.Errorf("%s:\n%s\nwant\n%s", name, got, tc.want)
		}
	}
}
