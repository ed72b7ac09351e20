// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/test/kit/fakesettings"
)

func TestAFullListStillNamesAProgramThatKeepsItsSecret(t *testing.T) {
	x := withUsers(Config{})
	x.Settings = fakesettings.Of(config.Config{Machines: []config.Machine{{Name: "soar", TokenFile: "soar.token"}}})

	res := api.KillResult{ComeBack: make([]api.ComeBack, api.MaxListed)}
	x.addPrograms(&res, api.KillRequest{All: true})
	if len(res.ComeBack) != api.MaxListed || res.ComeBack[0].Why != api.ComeBackSecret {
		t.Errorf("%d entries, starting with %+v", len(res.ComeBack), res.ComeBack[0])
	}
}
