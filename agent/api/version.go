// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// versioned finds the version of the API at the beginning of a path.
var versioned = lazy.Regexp(`^/v([0-9]{1,9})/`)

// CheckVersion returns the answer to a request for another version of the API than /v1/, or nil.
func CheckVersion(path string) *Error {
	m := versioned().FindStringSubmatch(path)
	if m == nil || m[1] == "1" {
		return nil
	}
	return &Error{Code: CodeNotFound, Hint: "upgrade the agent, or use a client from the same release",
		Message: fmt.Sprintf("the request is for API version %s, but this agent supports version 1", m[1])}
}
