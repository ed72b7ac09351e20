// SPDX-License-Identifier: Apache-2.0

package protocols

import "testing"

// Lookups return the first match, so a duplicate would silently select the wrong protocol.
func TestEachLookupFindsItsOwnRow(t *testing.T) {
	for _, p := range table {
		found := map[string]string{"name": Named(p.Name).Name}
		for _, alias := range p.Aliases {
			found["alias "+alias] = WithAlias(alias).Name
		}
		for _, port := range p.Ports {
			found["port "+port] = Usual("db.internal:" + port)
		}
		for _, socket := range p.Sockets {
			found["socket "+socket] = Usual("/run/" + socket)
		}
		for _, scheme := range p.Schemes {
			row, _ := WithScheme(scheme.Name)
			found["scheme "+scheme.Name] = row.Name
		}

		for key, name := range found {
			if name != p.Name {
				t.Errorf("the %s of %s selects %q", key, p.Name, name)
			}
		}
		if p.Accounts != (p.UncheckedLogins != "") {
			t.Errorf("%s must have UncheckedLogins if and only if it has accounts", p.Name)
		}
	}
}

func TestOtherUpstreamsAreTCP(t *testing.T) {
	for _, upstream := range []string{"", "db.internal", "db.internal:80", "mysql.sock", "/run/other.sock"} {
		if got := Usual(upstream); got != TCP {
			t.Errorf("Usual(%q) = %q, want tcp", upstream, got)
		}
	}
}
