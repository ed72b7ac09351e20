// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/session/store"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// The release accepted a session that its other nodes never got.
func TestUpgradeEndsASessionThatIsTooLarge(t *testing.T) {
	kit.Long(t)
	each(t, onlySeventh, func(t *testing.T, r release) {
		state := unzip(t, filepath.Join("testdata", r.String()+"-large.zip"))
		revive(t, state)
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Programs: []string{harness.Binary(t), live[0].program(t)}})
		n := c.Nodes[0]
		_, other := n.CreateSession(t, "for-its-ca", time.Hour)
		_, files := startSite(t, harness.Config{}).CreateSession(t, "for-its-key", time.Hour) // unknown in the cluster
		files.CA = other.CA
		giveKey(t, state, "many-groups", files)

		n.Stop(t)
		kit.Check(t, os.Rename(filepath.Join(state, store.FileName), filepath.Join(n.State(), store.FileName)))
		kit.Check(t, os.RemoveAll(n.State()+".mark"))
		kit.Check(t, exec.Command("chown", "-R", "nobody", n.State()).Run())
		n.Run(t)

		stored := kit.Must(n.Control.Sessions(t.Context(), "many-groups", true))(t)
		if len(stored) != 1 {
			t.Fatalf("the stored session: %+v", stored)
		}
		kit.Eventually(t, "the old node has the end", func() bool {
			got, err := c.Nodes[1].Control.Session(t.Context(), stored[0].ID.String())
			return err == nil && got.Ended != nil && got.Ended.Reason == session.ReasonTooManyGroups
		})
		if _, err := n.TryEcho(t, files); !probe.IsEnd(t, err) {
			t.Error("the session can connect")
		}
	})
}
