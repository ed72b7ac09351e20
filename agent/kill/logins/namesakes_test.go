// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestAConnectorDoesNotGetThePolicyOfItsNamesake(t *testing.T) {
	tracker := New(Config{Policies: func() map[string]Policy { return map[string]Policy{"ssh": {WithSession: true}} }})

	if err := tracker.Claim(&session.Connection{Service: "ssh.web1"}, nil); err != nil {
		t.Errorf("a connection to a connector is refused: %v", err)
	}
	for service, want := range map[string]bool{"ssh": true, "ssh.web1": false} {
		if got := tracker.endsWithSession(&owner{Service: service, WithSession: true}); got != want {
			t.Errorf("%s ends with its session: %t", service, got)
		}
	}
}
