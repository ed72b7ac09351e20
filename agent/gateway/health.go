// SPDX-License-Identifier: Apache-2.0

//go:build linux

package gateway

import (
	"fmt"
	"net/http"
)

// HealthCheck returns the status and the text of the answer to a health check. For other requests the status is 0.
type HealthCheck func(*http.Request) (status int, text string)

// answer answers a request if it is a health check, and reports that. The check may be nil.
func (check HealthCheck) answer(w http.ResponseWriter, r *http.Request) bool {
	if check == nil {
		return false
	}
	status, text := check(r)
	if status == 0 {
		return false
	}
	w.Header().Set("Content-Type", "text/plain")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	fmt.Fprintln(w, text)
	return true
}

// Before returns a handler that answers health checks, and passes other requests to next.
func (check HealthCheck) Before(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !check.answer(w, r) {
			next.ServeHTTP(w, r)
		}
	})
}
