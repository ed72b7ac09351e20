// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/internal/net/outage"
)

func TestOutageInATrialBlamesNoSetting(t *testing.T) {
	down := fmt.Errorf("the token endpoint %w", outage.Status(503))

	if hint := failureHint(identity.Trial{ExchangeError: down}); !strings.Contains(hint, "that the provider is running") {
		t.Errorf("hint %q", hint)
	}
}

// The provider has used the redirect URL for its refusal, and has not seen the client's secret yet.
func TestRefusedRedirectBlamesNoSecret(t *testing.T) {
	for refusal, want := range map[string]string{
		"access_denied":           "allow this user",
		"temporarily_unavailable": "try again",
	} {
		if hint := failureHint(identity.Trial{Refusal: refusal}); !strings.Contains(hint, want) {
			t.Errorf("%s: hint %q", refusal, hint)
		}
	}
}
