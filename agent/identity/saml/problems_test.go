// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

// expiring returns metadata in which an element is valid for some time.
func expiring(metadata []byte, element string, left time.Duration) []byte {
	until := time.Now().Add(left).UTC().Format(time.RFC3339)
	return []byte(strings.Replace(string(metadata), "<"+element+" ", "<"+element+` validUntil="`+until+`" `, 1))
}

func TestExpiryOfMetadataIsAProblem(t *testing.T) {
	const day = 24 * time.Hour
	idp := fakesaml.New(t)
	for _, tc := range []struct {
		element    string
		left       time.Duration
		file, link string // in the text of the problem; empty: there is none
	}{
		{"none", 0, "", ""}, {"EntityDescriptor", 15 * day, "", ""}, {"EntityDescriptor", 2 * day, "expires at", ""},
		{"EntityDescriptor", time.Hour / 2, "expires at", "expires at"},
		{"EntityDescriptor", -day, "expired at", "expired at"}, {"IDPSSODescriptor", -day, "expired at", "expired at"},
	} {
		metadata := expiring(idp.Metadata(), tc.element, tc.left)
		file := idp.Connect(t, func(c *saml.Config) { c.Metadata = metadata }).ByName("fake")
		link, err := fetch(t, idp, serve(t, false, document(metadata)))
		if err != nil {
			t.Fatal(err)
		}
		for p, want := range map[*saml.Provider]string{file: tc.file, link: tc.link} {
			got := p.Problems()
			if want == "" && got != nil ||
				want != "" && (len(got) != 1 || !strings.Contains(got[0].Text, want) || got[0].Hint == "") {
				t.Errorf("%s for %v, from a file: %t: %v", tc.element, tc.left, p == file, got)
			}
		}
	}
}
