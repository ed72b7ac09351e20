// SPDX-License-Identifier: Apache-2.0

package saml

import (
	"reflect"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

// Metadata from a file and from a URL both go through parseMetadata.
func TestMetadataEncodings(t *testing.T) {
	const clean = `<EntityDescriptor xmlns="urn:oasis:names:tc:SAML:2.0:metadata" entityID="büro"><IDPSSODescriptor>
<KeyDescriptor><KeyInfo xmlns="http://www.w3.org/2000/09/xmldsig#">
<X509Data><X509Certificate>AAAA</X509Certificate></X509Data></KeyInfo></KeyDescriptor>
<SingleSignOnService Binding="urn:oasis:names:tc:SAML:2.0:bindings:HTTP-Redirect" Location="https://idp.test/"/>
</IDPSSODescriptor></EntityDescriptor>`
	want, err := parseMetadata([]byte(clean), "büro")
	if err != nil {
		t.Fatal(err)
	}
	utf16 := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	for _, tc := range []struct {
		saved                     encoding.Encoding
		declared, prolog, refusal string
	}{
		{saved: unicode.UTF8BOM, declared: "UTF-8"},
		{saved: utf16, declared: "UTF-16"},
		{saved: utf16, declared: "utf-8"},
		{saved: unicode.UTF8, declared: "utf-16"},
		{saved: unicode.UTF16(unicode.BigEndian, unicode.UseBOM), declared: "UTF-16BE"},
		{saved: unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM), declared: "UTF-16BE", refusal: "save the metadata as UTF-8"},
		{saved: charmap.ISO8859_1, declared: "ISO-8859-1"},
		{saved: unicode.UTF8, declared: "EBCDIC", refusal: "save the metadata as UTF-8"},
		{saved: utf16, declared: "UTF-16", prolog: "<!DOCTYPE a>", refusal: "document type"},
		{saved: utf16, declared: "UTF-16", prolog: `<?xml encoding="ISO-8859-1"?>`, refusal: "second XML declaration"},
	} {
		text := `<?xml version="1.0" encoding="` + tc.declared + "\"?>\r\n" + tc.prolog + clean
		file, err := tc.saved.NewEncoder().Bytes([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		got, err := parseMetadata(file, "büro")
		if tc.refusal == "" && (err != nil || !reflect.DeepEqual(got, want)) ||
			tc.refusal != "" && (err == nil || !strings.Contains(err.Error(), tc.refusal)) {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}
