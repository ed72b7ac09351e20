// SPDX-License-Identifier: Apache-2.0

package page

import (
	"net/http"
	"net/url"
	"strings"
)

// This file sends a browser on, by a redirect or with a form that it posts. A target is a text, so the steps
// of a sign-in pass it on without knowing which of the two a provider needs.

// postPrefix begins the target of a form. No URL or path begins like this.
const postPrefix = "POST "

// Post returns the target at which a browser posts fields to action. Any URL or path is a target, too.
func Post(action string, fields url.Values) string {
	return postPrefix + fields.Encode() + " " + action
}

// Navigate answers a request so that the browser goes on to a target.
func Navigate(w http.ResponseWriter, target string) {
	form, isForm := strings.CutPrefix(target, postPrefix)
	if !isForm {
		w.Header().Set("Location", target)
		w.WriteHeader(http.StatusSeeOther) // without a body, which would have another copy of the secrets in the URL
		return
	}
	encoded, action, _ := strings.Cut(form, " ")
	fields, _ := url.ParseQuery(encoded) // Post has encoded them
	WriteForm(w, action, fields)
}
