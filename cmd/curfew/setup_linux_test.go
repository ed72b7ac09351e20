// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"
)

// providerCmd starts an OpenID provider that has only a discovery document. Its URL is in $ISSUER, and its address in $UPSTREAM.
func providerCmd(ts *testscript.TestScript, _ bool, _ []string) {
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"issuer": %q}`, server.URL)
	})
	mux.HandleFunc("/slash/", func(w http.ResponseWriter, r *http.Request) {
		base := server.URL
		if r.TLS != nil {
			base = "https://" + r.Host
		}
		fmt.Fprintf(w, `{"issuer": "%s/slash/", "scopes_supported": ["groups", "offline_access"]}`, base)
	})

	untrusted := httptest.NewTLSServer(mux)
	ts.Defer(untrusted.Close)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: untrusted.Certificate().Raw})
	ts.Check(os.WriteFile(ts.MkAbs("untrusted.pem"), certificate, 0o600))
	ts.Setenv("UNTRUSTED", untrusted.Listener.Addr().String())
	ts.Defer(server.Close)
	ts.Setenv("ISSUER", server.URL)
	ts.Setenv("UPSTREAM", strings.TrimPrefix(server.URL, "http://"))
}
