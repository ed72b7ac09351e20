// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"strings"
	"testing"
)

// The guide shows the inventory that the package ships, and that make ansible runs.
func TestGuideShowsTheExampleInventory(t *testing.T) {
	_, inventory, found := strings.Cut(read(t, "../../../packaging/ansible/inventory.yml"), "---\n")
	if !found {
		t.Fatal("the example inventory has no start of a document")
	}

	guide := read(t, "../../../docs/guides/small-company.md")
	unindented := strings.ReplaceAll(guide, "\n   ", "\n")
	if !strings.Contains(unindented, "```yaml inventory\n"+inventory+"```") {
		t.Error("docs/guides/small-company.md differs from packaging/ansible/inventory.yml")
	}
}
