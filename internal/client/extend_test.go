// SPDX-License-Identifier: Apache-2.0

package client

import (
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

// A renewed session must also be good for the services that require a second factor, or their connections are cut.
func TestExtendKeepsTheSecondFactor(t *testing.T) {
	mfa := &api.Require{ACR: []string{"mfa"}}
	recent := &api.Require{MaxAge: 1}
	for want, services := range map[string][]api.Service{
		"":      {{Name: "db"}, {Name: "vault", Require: mfa, Missing: "mfa"}, {Name: "safe", Require: recent}},
		"vault": {{Name: "db"}, {Name: "safe", Require: recent}, {Name: "vault", Require: mfa}},
	} {
		if got := demanding(services); got != want {
			t.Errorf("signs in for %q, want %q", got, want)
		}
	}
}
