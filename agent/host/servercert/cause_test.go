// SPDX-License-Identifier: Apache-2.0

package servercert

import (
	"bytes"
	"encoding/asn1"
	"encoding/pem"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func TestAnErrorNamesItsCause(t *testing.T) {
	issuer := selfsigned.NewIssuer(t)
	own := issuer.For(t, "gw.test")
	other := issuer.For(t, "other.test")
	leaf := pem.EncodeToMemory(blocksOf(own.Full(), "CERTIFICATE")[0])

	der := func(file []byte) []byte { return blocksOf(file, "")[0].Bytes }
	block := func(kind string, headers map[string]string) []byte {
		return pem.EncodeToMemory(&pem.Block{Type: kind, Headers: headers, Bytes: []byte("opaque")})
	}
	pfx, err := asn1.Marshal(struct{ Version, Content int }{Version: 3})
	if err != nil {
		t.Fatal(err)
	}

	for _, tc := range []struct {
		pair Pair
		want string
	}{
		{Pair{slices.Concat(other.Full(), leaf), own.Key}, "put that one first"},
		{Pair{slices.Concat(bytes.TrimSpace(leaf), other.Full()), own.Key}, "add a line break"},
		{Pair{leaf[:200], own.Key}, "the certificate file has a PEM block that is truncated"},
		{Pair{leaf, block("ENCRYPTED PRIVATE KEY", nil)}, "the key file has a key that is encrypted"},
		{Pair{leaf, block("RSA PRIVATE KEY", map[string]string{"Proc-Type": "4,ENCRYPTED"})}, "encrypted"},
		{Pair{der(leaf), own.Key}, "openssl x509 -inform der"},
		{Pair{leaf, der(own.Key)}, "openssl pkey -inform der"},
		{Pair{block("PKCS7", nil), own.Key}, "PKCS #7"},
		{Pair{pfx, pfx}, "PKCS #12"},
		{Pair{leaf, other.Key}, "does not match"},
	} {
		if err := tc.pair.Check(time.Now()); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("got %v, want %q", err, tc.want)
		}
	}
}
