// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"testing"

	"github.com/curfew-proxy/curfew/internal/client"
)

func TestGrantDoesNotChangeTheUserForSSH(t *testing.T) {
	agent := &client.Agent{Store: client.OpenStore(t.TempDir(), client.Address{})}
	box := client.Access{Accounts: &[]string{"root", "deploy"}, UsualAccount: "deploy"}
	if got := newSSHLogin("curfew", agent, "box", box).User; got != "deploy" {
		t.Errorf("ssh logs in as %q", got)
	}
}
