// SPDX-License-Identifier: Apache-2.0

// Package shell puts values into the commands that hints suggest, so that users can paste them. It runs nothing.
package shell

import (
	"fmt"
	"runtime"
	"strings"
	"unicode"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

var plain = lazy.Regexp(`^[\w%+,./:@-][\w%+,./:=@-]*$`)

// Quote returns s as one word for a shell. It uses double quotes, which also work in the shells of Windows.
func Quote(s string) string {
	if plain().MatchString(s) {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		switch {
		case strings.ContainsRune("\\\"$`", r):
			b.WriteString(`\` + string(r))
		case runtime.GOOS == "windows":
			b.WriteRune(r)
		case r == '!': // bash expands it within double quotes
			b.WriteString(`"\!"`)
		case !unicode.IsPrint(r) && r != '\n': // output for terminals replaces it
			b.WriteString("$(printf '")
			for _, c := range []byte(string(r)) {
				fmt.Fprintf(&b, `\%03o`, c)
			}
			b.WriteString("')")
		default:
			b.WriteRune(r)
		}
	}
	return `"` + b.String() + `"`
}

// Args quotes the arguments at the end of a command. If one looks like a flag, "--" comes first.
func Args(values ...string) string {
	prefix, words := "", make([]string, len(values))
	for i, value := range values {
		words[i] = Quote(value)
		if strings.HasPrefix(value, "-") {
			prefix = "-- "
		}
	}
	return prefix + strings.Join(words, " ")
}
