// SPDX-License-Identifier: Apache-2.0

package outage_test

import (
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	"github.com/curfew-proxy/curfew/internal/net/outage"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

func TestOnlySilenceIsAnOutage(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, err := strconv.Atoi(r.URL.Path[1:])
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Location", "/200")
		w.WriteHeader(status)
	})
	plain := httptest.NewServer(handler)
	defer plain.Close()
	untrusted := httptest.NewTLSServer(handler)
	defer untrusted.Close()
	const closed = "http://127.0.0.1:1"

	client, err := jose.NewHTTPClient(nil)
	if err != nil {
		t.Fatal(err)
	}
	for url, want := range map[string]bool{
		closed + "/hang-up": true, plain.URL + "/hang-up": true, plain.URL + "/503": true, plain.URL + "/429": true,
		untrusted.URL: false, plain.URL + "/200": false, plain.URL + "/302": false, plain.URL + "/403": false,
	} {
		if err := jose.DiscoverAt(t.Context(), client, url, url, nil); err == nil || outage.Is(err) != want {
			t.Errorf("%v: want outage %v", err, want)
		}
	}
}
