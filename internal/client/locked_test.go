// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"net/url"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Signing in again does not help a user who is locked out, so the hint names the lock.
func TestHintsNameALock(t *testing.T) {
	for reason, locked := range map[session.Reason]bool{session.ReasonLocked: true, session.ReasonKilled: false} {
		for _, err := range []error{
			Ended(api.Session{Ended: &session.End{Reason: reason}}),
			refusal(url.Values{"error": {string(reason)}}),
		} {
			if e, ok := errors.AsType[*api.Error](err); !ok || strings.Contains(e.Hint, "lift the lock") != locked {
				t.Errorf("%s: %#v", reason, e)
			}
		}
	}
}
