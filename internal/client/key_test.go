// SPDX-License-Identifier: Apache-2.0

package client

import (
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
)

func TestKeyFilesUnderFIPSOnly(t *testing.T) {
	kit.UnderFIPSOnly(t, func() {
		key, err := NewKey()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := key.Files(); err != nil {
			t.Error(err)
		}
	})
}

func TestCatalogWithoutAMarkKeyUnderFIPSOnly(t *testing.T) {
	kit.UnderFIPSOnly(t, func() {
		if marks := new(clusterView).serverMarks(api.CatalogService{Server: "db"}, Address{}); len(marks) > 0 {
			t.Errorf("got the marks %q", marks)
		}
	})
}
