// SPDX-License-Identifier: Apache-2.0

package web

import (
	"fmt"
	"net/http"

	"github.com/curfew-proxy/curfew/internal/session"
)

// impersonationPrefix begins the headers from which Kubernetes puts one identity together: user, UID, groups and extras.
const impersonationPrefix = "impersonate-"

func isImpersonation(name string) bool {
	return len(name) >= len(impersonationPrefix) && sameHeader(name[:len(impersonationPrefix)], impersonationPrefix)
}

// checkImpersonation returns an error for a request that would add to an identity which the proxy passes on.
// Removing those headers is not enough: "kubectl --as reader" would run with all rights of its user.
func (a *Application) checkImpersonation(h http.Header, s *session.Session) error {
	if !a.impersonates() {
		return nil
	}

	for name := range h {
		if content, _ := a.contentOf(name); isImpersonation(name) && content != "keep" {
			return fmt.Errorf("curfew: this service gets your identity from Curfew and doesn't accept the %s "+
				"header: omit it, along with kubectl's --as, --as-group, and --as-uid", name)
		}
	}
	return a.checkImpersonatedUser(s)
}

// checkImpersonatedUser returns an error if Impersonate-User would be left out. The request would then have the rights
// of the credential that may impersonate everybody.
func (a *Application) checkImpersonatedUser(s *session.Session) error {
	sent := http.Header{}
	a.addIdentity(sent, s, "a token, which each user has")

	for name, content := range a.Headers {
		if sameHeader(name, impersonationPrefix+"user") && isFact(content) && sent.Get(name) == "" {
			return fmt.Errorf("curfew: this service identifies users by their %s, "+
				"and your session doesn't have a usable one: have it set and verified at your identity provider", content)
		}
	}
	return nil
}

// isFact reports whether the proxy sets a header with this entry in Headers.
func isFact(content string) bool { return content != "keep" && content != "remove" }

// impersonates reports whether the proxy sets a header of that family.
func (a *Application) impersonates() bool {
	for name, content := range a.Headers {
		if isImpersonation(name) && isFact(content) {
			return true
		}
	}
	return false
}
