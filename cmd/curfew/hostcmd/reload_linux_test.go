// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestReloadOnALaptopPointsToTheNode(t *testing.T) {
	dir := t.TempDir()
	for config, want := range map[string]string{dir: "start it", dir + "/missing": "requires root on the node"} {
		e := &api.Error{Code: api.CodeUnreachable, Hint: "start it"}
		if err := orOnNode(e, config); err == nil || !strings.Contains(e.Hint, want) {
			t.Errorf("%s: the hint is %q, want %q", config, e.Hint, want)
		}
	}
}
