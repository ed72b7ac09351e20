// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
)

// With sessions.max_auth_age, a session ends a fixed time after the provider authenticated its user. Package registry
// sets that deadline. The checks here make sure that the time is known, and that the session is worth having.

// usedUp returns "" if the authentication in an answer is recent enough for a session. Otherwise it returns a reason
// for the user. While the agent can still ask the provider for a new one, half of the time must be left.
func (l *logins) usedUp(s *openid.SignIn, canAskAgain bool) string {
	limit := l.cfg.Settings.Load().Sessions.MaxAuthAge
	if limit == 0 {
		return ""
	}
	if canAskAgain {
		limit /= 2
	}

	at := authenticatedAt(s)
	if at.IsZero() { // the user may have removed the request for it
		return "the provider didn't report when it authenticated you (auth_time), which sessions.max_auth_age requires"
	}
	if l.now().Sub(at) >= limit {
		return fmt.Sprintf("the provider authenticated you at %s, which is too long ago (sessions.max_auth_age)",
			at.UTC().Format(time.DateTime+" MST"))
	}
	return ""
}
