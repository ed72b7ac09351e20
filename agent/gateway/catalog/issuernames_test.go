// SPDX-License-Identifier: Apache-2.0

package catalog

import "testing"

func TestNoTwoIssuersShareAName(t *testing.T) {
	self := member("self")
	self.Providers = []Provider{{Name: "own", Issuer: "d"}}
	first := member("first")
	first.Providers = []Provider{{Name: "sso", Issuer: "a"}, {Name: "x:y", Issuer: "odd"}}
	first.MachineIssuers = []Provider{{Name: "ci", Issuer: "a"}}
	second := member("second")
	second.Providers = []Provider{{Name: "sso", Issuer: "b"}, {Name: "partner", Issuer: "c"}, {Name: "own", Issuer: "e"}}
	c := newCatalog([]Member{self, first, second}, nil)

	for issuer, want := range map[string]string{"a": "", "b": "", "c": "partner", "d": "own", "e": "", "odd": ""} {
		if got := c.ProviderName(issuer); got != want {
			t.Errorf("%s has the name %q, want %q", issuer, got, want)
		}
	}
	if got := c.MachineName("a"); got != "ci" {
		t.Errorf("the machines have the name %q", got)
	}
}
