// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// The README shows the same kill as the guide, whose output test/suites/verdict compares with a real agent's.
func TestReadmeShowsARealKill(t *testing.T) {
	got := kit.ManualBlocks(t, "README.md", "Curfew", "console")[0]
	want := kit.ManualBlocks(t, "docs/guides/stolen-laptop.md", "Steps", "console")[0]
	if got != want {
		t.Errorf("the README shows:\n%sbut the guide shows:\n%s", got, want)
	}
}
