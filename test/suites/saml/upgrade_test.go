// SPDX-License-Identifier: Apache-2.0

//go:build linux

package saml

import (
	"fmt"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/simplesaml"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

func TestSAMLSignInSurvivesUpgrades(t *testing.T) {
	t.Parallel()
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	_, yaml := startSAML(t, gateway, nil, func(*simplesaml.Agent) {})
	agent := harness.Start(t, harness.Config{Gateway: gateway, Extra: yaml,
		Services: fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n", peers.StartEcho(t))})
	alice, upgrades := sso.NewUser(t, agent, "alice"), 0
	sso.NewUser(t, agent, "alice").MustLogin(t) // the provider has been reached
	alice.UpgradeAtEachStep(&upgrades)
	if r := alice.Login(t); r.Code != 0 || upgrades < 4 {
		t.Fatalf("after %d upgrades: %+v", upgrades, r)
	}
}
