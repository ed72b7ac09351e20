// SPDX-License-Identifier: Apache-2.0

package jose

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/curfew-proxy/curfew/internal/net/outage"
)

func TestOutageBehindAProxy(t *testing.T) {
	for status, want := range map[int]bool{http.StatusBadGateway: true, http.StatusForbidden: false} {
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		defer proxy.Close()

		client, err := NewHTTPClient(nil)
		if err != nil {
			t.Fatal(err)
		}
		client.Transport.(limitBody).next.Proxy = func(*http.Request) (*url.URL, error) { return url.Parse(proxy.URL) }

		if _, err := get(t.Context(), client, "https://127.0.0.1:1"); err == nil || outage.Is(err) != want {
			t.Errorf("%v: want outage %v", err, want)
		}
	}
}
