// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestSignInWithALimitOnTheAuthentication(t *testing.T) {
	for name, tc := range map[string]struct {
		visitor   visitor
		passwords int
		refusal   string
	}{
		"no cookie":                    {visitor{}, 1, ""},
		"recent cookie":                {visitor{cookie: 5 * time.Hour}, 0, ""},
		"half of the time has passed":  {visitor{cookie: 7 * time.Hour}, 1, ""},
		"removes the request":          {visitor{cookie: 13 * time.Hour, strips: true, always: true}, 0, "too long ago"},
		"removes the time":             {visitor{cookie: 13 * time.Hour, strips: true}, 0, "didn't report when"},
		"provider without such a time": {visitor{cookie: time.Hour, untimed: true}, 1, "sessions.max_auth_age requires"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newEndedRig(t, pastEnd{reason: session.ReasonSuperseded, after: []string{}})
			r.logins.cfg.Settings.Load().Sessions.MaxAuthAge = 12 * time.Hour

			passwords, refusal := r.signIn(t, tc.visitor, r.openPage(t, requirement{}))
			if passwords != tc.passwords || (refusal == "") != (tc.refusal == "") || !strings.Contains(refusal, tc.refusal) {
				t.Errorf("%d passwords, refused with %q", passwords, refusal)
			}
		})
	}
}
