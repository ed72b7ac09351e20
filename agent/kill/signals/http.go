// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/quota"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// retryAfter is the value of the header Retry-After, in seconds.
const retryAfter = "10"

// admission is the result of a check of a bearer token.
type admission int

const (
	admitted admission = iota
	denied             // the token is wrong
	limited            // it is wrong again, too often
)

// tokenChecker checks bearer tokens, and limits wrong ones for each address. It always accepts correct ones, because
// strangers can share an address with a provider's cloud. It is safe for concurrent use.
type tokenChecker struct {
	limit quota.FailureLimit
	now   func() time.Time
}

func (d *tokenChecker) admit(r *http.Request, good bool) admission {
	if good {
		return admitted
	}
	from := source(r)
	if !d.limit.Allow(from, d.now()) {
		return limited
	}
	d.limit.Add(from, d.now())
	return denied
}

// source returns the address of a client. Addresses that cannot be parsed count as one client.
func source(r *http.Request) netip.Addr {
	from, _ := netip.ParseAddrPort(r.RemoteAddr)
	return from.Addr()
}

// readBody reads a body of at most most bytes.
func readBody(w http.ResponseWriter, r *http.Request, most int64) ([]byte, error) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, most))
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, errors.New("the body is too large")
	}
	return body, err
}

func writeJSON(w http.ResponseWriter, contentType string, status int, v any) {
	w.Header().Set("Content-Type", contentType)
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // the client may be gone
}

// writeError writes an api.Error, for requests whose standard has no error for the case.
func writeError(w http.ResponseWriter, status int, code, message string) {
	if status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", retryAfter)
	}
	writeJSON(w, "application/json", status, &api.Error{Code: code, Message: jose.Printable(message)})
}
