// SPDX-License-Identifier: Apache-2.0

package web

import (
	"fmt"
	"net/http"
)

// impersonationPrefix begins the headers from which Kubernetes puts one identity together: user, UID, groups and extras.
const impersonationPrefix = "impersonate-"

func isImpersonation(name string) bool {
	return len(name) >= len(impersonationPrefix) && sameHeader(name[:len(impersonationPrefix)], impersonationPrefix)
}

// checkImpersonation returns an error for a request that would add to an identity which the proxy passes on.
// Removing those headers is not enough: "kubectl --as reader" would run with all rights of its user.
func (a *Application) checkImpersonation(h http.Header) error {
	if !a.impersonates() {
		return nil
	}

	for name := range h {
		if content, _ := a.contentOf(name); isImpersonation(name) && content != "keep" {
			return fmt.Errorf("curfew: this service gets your identity from Curfew, and refuses the header %s: "+
				"leave it out, as well as kubectl's --as, --as-group and --as-uid", name)
		}
	}
	return nil
}

// impersonates reports whether the proxy sets a header of that family.
func (a *Application) impersonates() bool {
	for name, content := range a.Headers {
		if isImpersonation(name) && content != "keep" && content != "remove" {
			return true
		}
	}
	return false
}
