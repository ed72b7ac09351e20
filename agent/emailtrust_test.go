// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"testing"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
)

func TestTrustInAddressesOfEarlierReleases(t *testing.T) {
	const entra, other = "https://login.microsoftonline.com/tenant/v2.0", "https://sso.example.com"
	trusted := config.Provider{Issuer: entra, TrustUnverifiedEmail: true}

	for name, c := range map[string]struct {
		issuer           string
		providers        []config.Provider
		machines         []config.Machine
		vouched, doubted bool
	}{
		"another provider":    {issuer: other, providers: []config.Provider{trusted, {Issuer: other}}},
		"a node without any":  {issuer: entra, doubted: true},
		"by its profile":      {issuer: other, providers: []config.Provider{{Issuer: other, Profile: "entra"}}, doubted: true},
		"trusted":             {issuer: entra, providers: []config.Provider{trusted}, vouched: true},
		"trusted only in one": {entra, []config.Provider{trusted}, []config.Machine{{Issuer: entra}}, false, true},
	} {
		var r settings.Proxy
		r.Config = &config.Config{Providers: c.providers, Machines: c.machines}
		if vouched, doubted := emailTrust(&r, c.issuer); vouched != c.vouched || doubted != c.doubted {
			t.Errorf("%s: vouched %t, doubted %t", name, vouched, doubted)
		}
	}
}
