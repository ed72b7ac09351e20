// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

func serve(t *testing.T, withTLS bool, h http.Handler) *httptest.Server {
	s := httptest.NewUnstartedServer(h)
	t.Cleanup(s.Close)
	if withTLS {
		s.StartTLS()
	} else {
		s.Start()
	}
	return s
}

func document(content []byte) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Referer() == "" {
			_, _ = w.Write(content) // the client reports errors
		}
	}
}

// fetch returns a provider that has tried to read its metadata from a server.
func fetch(t *testing.T, idp *fakesaml.Provider, from *httptest.Server) (*saml.Provider, error) {
	p := idp.Connect(t, func(c *saml.Config) {
		c.Metadata, c.MetadataURL = nil, from.URL
		if from.TLS != nil {
			c.CA = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: from.Certificate().Raw})
		}
	}).ByName("fake")
	return p, p.ReadMetadata(t.Context())
}

func TestMetadataBehindRedirects(t *testing.T) {
	idp := fakesaml.New(t)
	secure, plain := serve(t, true, document(idp.Metadata())), serve(t, false, document(idp.Metadata()))
	for name, tc := range map[string]struct {
		withTLS    bool
		to, reason string
	}{
		"https":                {true, secure.URL, ""},
		"http on loopback":     {false, plain.URL, ""},
		"from https to http":   {true, plain.URL, "non-https URL"},
		"a loop":               {true, "/", "more than 5 redirects"},
		"with a user":          {true, "https://user@" + secure.Listener.Addr().String(), "no user"},
		"an unknown authority": {false, secure.URL, "certificate"},
	} {
		p, err := fetch(t, idp, serve(t, tc.withTLS, http.RedirectHandler(tc.to, http.StatusFound)))
		if p.Ready() != (tc.reason == "") || tc.reason != "" && !refusedFor(err, tc.reason) {
			t.Errorf("%s: %v, want %q", name, err, tc.reason)
		}
	}
}
