// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestAdministratorKillsWhileHerGatewayIsOff(t *testing.T) {
	t.Parallel()
	const admins = `admins: [{allow: 'identity.subject == "alice"', roles: [view, kill, cluster]}]` + "\n"
	unused := func() string { return local("job", "tcp", "127.0.0.1:1") }

	f := newFleet(t, 3)
	gateway := f.add(t, admins, unused)
	f.add(t, "", unused)
	standIn := f.add(t, admins, unused)
	f.signIn(t, gateway, nil)
	standIn.CreateSession(t, "mallory", time.Hour)

	harness.Eventually(t, "her session at the other member", func() error {
		list, err := standIn.Control.Sessions(t.Context(), "alice", false)
		if len(list) == 0 {
			return errors.Join(err, errors.New("it is not listed"))
		}
		return nil
	})
	gateway.Stop(t)

	r := f.says(t, "using the node at "+standIn.Gateway,
		"kill", "--subject", "mallory", "--agent", gateway.Gateway, "-o", "json")
	var res api.KillResult
	if err := json.Unmarshal([]byte(r.Stdout), &res); err != nil || len(res.Sessions) != 1 {
		t.Errorf("%v: %+v", err, r)
	}

	f.says(t, "no response from "+gateway.Gateway, "drain", "--agent", gateway.Gateway)
	f.says(t, standIn.Name, "nodes", "--agent", standIn.Gateway) // as in the hints
}
