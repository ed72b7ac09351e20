// SPDX-License-Identifier: Apache-2.0

package jwt

import (
	"net/http"
	"net/http/httptest"
)

// Transport answers requests without a network. Network I/O would stop the clock of package synctest.
type Transport struct{ http.Handler }

// RoundTrip implements http.RoundTripper.
func (t Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	t.ServeHTTP(w, r)
	return w.Result(), nil
}
