// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"errors"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

// A host that was set up again has the name and the address of its old self.
func TestHintRemovesTheDeadNamesake(t *testing.T) {
	const oldID = "1f90aaaabbbbccccdddd"
	for other, want := range map[string]string{"DB2": oldID[:shortID], "db3": "db2"} {
		err := clusterVerdict(api.ClusterInfo{Ready: true, Majority: true, Nodes: []api.NodeInfo{
			{ID: "c442aaaabbbbccccdddd", Name: other, State: api.NodeAlive},
			{ID: oldID, Name: "db2", State: api.NodeDead},
		}})
		if h, ok := errors.AsType[*cli.Hinted](err); !ok || !strings.HasSuffix(h.Hint, "cluster remove "+want) {
			t.Errorf("beside %s: %#v", other, err)
		}
	}
}
