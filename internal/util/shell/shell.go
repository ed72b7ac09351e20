// SPDX-License-Identifier: Apache-2.0

// Package shell quotes values for the commands that hints suggest, so that users can paste them. It doesn't run
// anything.
package shell

import (
	"fmt"
	"runtime"
	"strings"
	"unicode"
	"unicode/utf8"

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

// escapeForSh returns adjacent quoted pieces, which sh joins. PowerShell can take them for several words, but runs
// nothing of their text. It would after a backslash, which is no escape there.
func escapeForSh(s string) string {
	var word strings.Builder
	for s != "" {
		if end := strings.IndexFunc(s+"'", endsSingleQuotes); end > 0 {
			word.WriteString("'" + s[:end] + "'")
			s = s[end:]
			continue
		}

		r, size := utf8.DecodeRuneInString(s)
		piece := s[:size]
		if !unicode.IsPrint(r) {
			piece = printfOf(piece)
		}
		word.WriteString(`"` + piece + `"`)
		s = s[size:]
	}
	return word.String()
}

// endsSingleQuotes reports whether a character cannot stand in single quotes. Output for terminals replaces those that
// are not printable.
func endsSingleQuotes(r rune) bool {
	return activeInSingle().MatchString(string(r)) || (!unicode.IsPrint(r) && r != '\n')
}

// printfOf returns printable text that sh expands to s.
func printfOf(s string) string {
	var octal strings.Builder
	for _, c := range []byte(s) {
		fmt.Fprintf(&octal, `\%03o`, c)
	}
	return "$(printf '" + octal.String() + "')"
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
