// SPDX-License-Identifier: Apache-2.0

//go:build linux

package doctor

import (
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/sandbox"
)

func TestDoctorWarnsOfADatabaseWithoutItsProtocol(t *testing.T) {
	c := &config.Config{Services: []config.Service{{Name: "db", Upstream: "127.0.0.1:5432", Protocol: "tcp"}}}
	checks := slices.DeleteFunc(checksOf(c, sandbox.Paths{}), func(c check) bool { return c.name != "protocol db" })

	got := runChecks(t.Context(), checks)
	if len(got) != 1 || got[0].OK || !strings.Contains(got[0].Hint, "protocol: postgres") {
		t.Errorf("%+v", got)
	}
}
