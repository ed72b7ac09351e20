// SPDX-License-Identifier: Apache-2.0

package session

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// AuthLeeway is the allowed difference between the clocks of a provider and this host.
const AuthLeeway = time.Minute

// Requirement is a service's requirement for the authentication of its users. The zero value requires nothing.
type Requirement struct {
	ACR    []string      // one of these must be the identity's (OpenID Connect Core 1.0, section 2)
	AMR    []string      // all of these must be among the identity's (RFC 8176)
	MaxAge time.Duration // of the authentication; zero: any
}

// Empty reports whether r requires nothing.
func (r Requirement) Empty() bool { return len(r.ACR) == 0 && len(r.AMR) == 0 && r.MaxAge == 0 }

// WithoutAge returns r without MaxAge.
func (r Requirement) WithoutAge() Requirement { return Requirement{ACR: r.ACR, AMR: r.AMR} }

// Missing returns "" if an identity meets r, or a text for people about the missing requirements.
func (r Requirement) Missing(id Identity, now time.Time) string {
	var lacks []string
	if len(r.ACR) > 0 && !slices.Contains(r.ACR, id.ACR) {
		lacks = append(lacks, fmt.Sprintf("acr is %q, not one of %s", id.ACR, strings.Join(r.ACR, ", ")))
	}
	for _, method := range r.AMR {
		if !slices.Contains(id.AMR, method) {
			lacks = append(lacks, "amr doesn't include "+method)
		}
	}
	if r.MaxAge > 0 {
		age := now.Sub(id.AuthTime).Round(time.Second) // the longest possible if AuthTime is zero
		switch {
		case id.AuthTime.IsZero():
			lacks = append(lacks, "the provider doesn't report when you authenticated (auth_time)")
		case age > r.MaxAge+AuthLeeway:
			lacks = append(lacks, fmt.Sprintf("you authenticated %s ago, but the limit is %s", age, r.MaxAge))
		case age < -AuthLeeway:
			lacks = append(lacks, fmt.Sprintf("your authentication time is %s in the future (auth_time)", -age))
		}
	}
	return strings.Join(lacks, "; ")
}
