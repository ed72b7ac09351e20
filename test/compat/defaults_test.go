// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit"
)

// The release takes the service for tcp, and this tree for postgres.
func TestOmittedProtocolIsNoDifferenceBetweenReleases(t *testing.T) {
	const service = "  - {name: db, upstream: '127.0.0.1:5432', allow: 'true'}\n"

	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Programs: []string{r.program(t), harness.Binary(t)}})
		for _, n := range c.Nodes {
			text := strings.Replace(readText(t, n.ConfigPath()), "services:\n", "services:\n"+service, 1)
			check(t, os.WriteFile(n.ConfigPath(), []byte(text), 0o600))
			n.MustCurfew(t, "reload", "--run", filepath.Join(n.Dir, "run"))
		}

		for _, n := range c.Nodes {
			harness.Eventually(t, "both replicas", func() error {
				for line := range strings.Lines(n.MustCurfew(t, "services").Stdout) {
					if strings.HasPrefix(line, "db ") {
						return errors.Join(contains(line, c.Nodes[0].Name), contains(line, c.Nodes[1].Name))
					}
				}
				return errors.New("db isn't listed")
			})
			if shown := n.Screen(t, "nodes").Stdout; strings.Contains(shown, "differs") {
				t.Errorf("%s reports a difference:\n%s", n.Name, shown)
			}
		}
	})
}
