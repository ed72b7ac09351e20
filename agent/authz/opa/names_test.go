// SPDX-License-Identifier: Apache-2.0

package opa

import "testing"

func TestAPlainNameCoversConnectorsUnlessItIsOwnOnly(t *testing.T) {
	for _, ownOnly := range []bool{false, true} {
		config := Config{Service: "db", OwnOnly: ownOnly, URL: "http://127.0.0.1:1/v1/data/a/b"}
		engines, err := New([]Config{config}, "gw", nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		if !engines.Has("db") || engines.Has("db.web1") == ownOnly {
			t.Errorf("with OwnOnly %v, the connector has an engine: %v", ownOnly, engines.Has("db.web1"))
		}
	}
}
