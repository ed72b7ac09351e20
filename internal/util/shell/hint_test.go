// SPDX-License-Identifier: Apache-2.0

package shell

import "testing"

func TestCutCommand(t *testing.T) {
	for _, name := range []string{"alice", "a; b", "a: curfew b", "`a`!\"", "prod.", `$a; "b`, "O'Neil; $a"} {
		want := "curfew grant " + Quote(name)
		if lead, command := CutCommand("run this: " + want); lead != "run this" || command != want {
			t.Errorf("%q: got %q, %q", name, lead, command)
		}
	}

	for _, hint := range []string{"", "run `curfew login`", "see: curfew status; then try again",
		"run: curfew grant '$a'; or ask the node's operator"} {
		if lead, command := CutCommand(hint); lead != hint || command != "" {
			t.Errorf("%q: got %q, %q", hint, lead, command)
		}
	}
}
