// SPDX-License-Identifier: Apache-2.0

package shell

import "github.com/curfew-proxy/curfew/internal/util/lazy"

// lastCommand matches a command between a colon and the end of a text. A semicolon outside of quotes ends a command.
var lastCommand = lazy.Regexp(`: (curfew (?:"(?:\\.|[^"\\])*"|'[^']*'|[^;"'])+)$`)

// CutCommand splits a hint that ends with a command, as in "list them with: curfew grants". People copy such a command,
// so nothing may be added to it or changed in it. For other hints, the command is empty.
func CutCommand(hint string) (lead, command string) {
	found := lastCommand().FindStringSubmatchIndex(hint)
	if found == nil {
		return hint, ""
	}
	return hint[:found[0]], hint[found[2]:]
}
