// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// testKillAfterAnUpgrade has an old proxy process that has begun with an outdated password of cancel_as.
func testKillAfterAnUpgrade(t *testing.T, f *fixture) {
	for _, reader := range []string{"upgrade", "reload"} {
		t.Run("new password by "+reader, func(t *testing.T) {
			file := peers.Account{Password: "outdated"}.PasswordFile(t)
			s := service{name: "db", noCancelAs: true,
				extra: fmt.Sprintf(", cancel_as: {user: %s, password_file: %q}", peers.Canceller.User, file)}
			a := f.startAgent(t, harness.Config{}, s)
			run := a.RunDir()
			c, release := a.newClient(t, cell{ownPort, s}), f.blockWrites(t)
			p := c.beginWrite(t)
			a.MustCurfew(t, "upgrade", "--run", run)

			// Another file, because the agent would notice a change of the first one by itself.
			config := kit.Must(os.ReadFile(a.ConfigPath()))(t)
			changed := strings.ReplaceAll(string(config), file, peers.Canceller.PasswordFile(t))
			kit.WriteFile(t, a.ConfigPath(), changed)

			a.MustCurfew(t, reader, "--run", run)
			if kill, res := a.KillJSON(t, c.session); res.Code != 0 || kill.StatementsCancelled != 1 {
				t.Fatalf("kill: %+v", res)
			}

			// The new process repeats a cancel that has failed, so the kill's result is not enough.
			kit.Eventually(t, "the first cancel, by the old process, has worked", func() bool {
				return strings.Contains(a.Log(), `msg="statements canceled"`)
			})

			release(0)
			p.finish(t)
		})
	}
}
