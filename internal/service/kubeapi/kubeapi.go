// SPDX-License-Identifier: Apache-2.0

// Package kubeapi implements the two parts of the Kubernetes API that Curfew uses: impersonation and failure Status
// objects. It's unaware of sessions and doesn't send anything.
package kubeapi

import (
	"encoding/json"
	"net/http"
	"strings"
	"unicode"

	"github.com/curfew-proxy/curfew/internal/util/display"
)

// Prefix begins the name of each user and group, so that no provider can name one of the cluster's own, such as
// system:masters.
const Prefix = "curfew:"

// User is a user as the cluster sees it.
type User struct {
	Name    string // must not be empty: a request would then have the rights of the token
	Groups  []string
	Session string // for the cluster's audit log, as the extra curfew-session
}

// Impersonate makes a request log in with a token, and act as a user.
func Impersonate(h http.Header, token string, u User) {
	h.Set("Authorization", "Bearer "+token)
	h.Set("Impersonate-User", u.Name)
	h.Set("Impersonate-Extra-Curfew-Session", u.Session)
	h["Impersonate-Group"] = u.Groups // one line for each, because Kubernetes does not split at commas
}

// Status is the body of a failure.
type Status struct {
	Kind       string `json:"kind"`
	APIVersion string `json:"apiVersion"`
	Status     string `json:"status"`
	Message    string `json:"message"`
	Reason     string `json:"reason"`
	Code       int    `json:"code"`
}

// Failure returns the answer to a request that does not reach the cluster. Denied means that the user lacks access.
// Otherwise another attempt can succeed. The code is never 401, because kubectl would blame the user's credentials.
func Failure(message string, denied bool) (code int, h http.Header, body []byte) {
	status := Status{Kind: "Status", APIVersion: "v1", Status: "Failure", Message: message,
		Reason: "ServiceUnavailable", Code: http.StatusServiceUnavailable}
	if denied {
		status.Reason = "Forbidden"
		status.Code = http.StatusForbidden
	}

	body, _ = json.Marshal(status) // strings and a number cannot fail
	h = http.Header{"Content-Type": {"application/json"}, "X-Content-Type-Options": {"nosniff"}}
	Warn(h, message)
	return status.Code, h, append(body, '\n')
}

// Warn adds a warning to the header of a failure. kubectl and Helm print only "unknown" for the Status of their first
// requests, and "kubectl auth whoami" replaces it with a text of its own. But all print warnings.
func Warn(h http.Header, message string) {
	h.Add("Warning", `299 - "`+display.Replace(quotedPairs.Replace(message), ' ', unicode.IsControl)+`"`)
}

var quotedPairs = strings.NewReplacer(`\`, `\\`, `"`, `\"`) // RFC 9110, section 5.6.4
