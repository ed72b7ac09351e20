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

var (
	// plain matches the words that need no quotes in sh.
	plain = lazy.Regexp(`^[\w%+,./:@-][\w%+,./:=@-]*$`)
	// powerShellSyntax matches the plain words that PowerShell takes for a variable, a list, or a parameter and a value.
	powerShellSyntax = lazy.Regexp(`^[@,]|,$|^-[^-].*[.:]|^--%$`)

	// activeInDouble and activeInSingle match what sh, bash or PowerShell interprets within such quotes. PowerShell
	// also knows the typographic ones.
	activeInDouble = lazy.Regexp("[\"“”„$`!]" + `|\\\\|\\$`)
	activeInSingle = lazy.Regexp(`['‘’‚‛]`)
)

// Quote returns s as one word for sh and PowerShell, because an agent's hint can be pasted into either. It prefers
// double quotes, which cmd.exe knows, too. If no form suits both shells, it chooses that of this system.
//
// No form brings a double quote or an empty word through PowerShell 5 and through later versions.
func Quote(s string) string {
	if runtime.GOOS == "windows" {
		return quote(s, escapeForPowerShell)
	}
	return QuoteForSh(s)
}

// QuoteForSh is Quote for text that only sh reads, also on Windows.
func QuoteForSh(s string) string { return quote(s, escapeForSh) }

// quote calls escape only if s has no form that all shells read alike.
func quote(s string, escape func(string) string) string {
	switch {
	case plain().MatchString(s) && !powerShellSyntax().MatchString(s):
		return s
	case strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }):
		return escape(s)
	case !activeInDouble().MatchString(s):
		return `"` + s + `"`
	case !activeInSingle().MatchString(s):
		return "'" + s + "'"
	}
	return escape(s)
}

func escapeForPowerShell(s string) string {
	return "'" + activeInSingle().ReplaceAllString(s, "$0$0") + "'"
}

func escapeForSh(s string) string {
	var b strings.Builder
	for _, r := range s {
		switch {
		case strings.ContainsRune("\\\"$`", r):
			b.WriteString(`\` + string(r))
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
