// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// HasName reports whether name is the user's subject or, in any letter case, the user name or the email address.
// Spaces around a name don't count.
//
// People can change some of these names themselves. So use HasName to select whom to end, never whom to let in.
func (i Identity) HasName(name string) bool {
	return name != "" && (TrimName(name) == TrimName(i.Subject) ||
		SameName(name, i.UserName) || SameName(name, i.UPN) || SameName(name, i.Email))
}

// HasGroupNamed is HasGroup, but ignores the spaces around a name. Like HasName, it only selects whom to end.
func (i Identity) HasGroupNamed(name string) bool {
	name = TrimName(name)
	return slices.ContainsFunc(i.Groups, func(group string) bool { return TrimName(group) == name })
}

// TrimName removes the white space around a name, which nobody sees in a list and which is easily pasted along.
// A name of only spaces stays as it is, because an empty selector would match everybody.
func TrimName(name string) string { return cmp.Or(strings.TrimFunc(name, isSpace), name) }

// IsBlank reports whether a name is empty, or has only what [TrimName] removes.
func IsBlank(name string) bool { return strings.TrimFunc(name, isSpace) == "" }

// isSpace includes two characters that have no width.
func isSpace(r rune) bool { return unicode.IsSpace(r) || r == '\u200B' || r == '\uFEFF' }

// SameName reports whether two names differ at most in letter case and in the spaces around them.
func SameName(a, b string) bool { return strings.EqualFold(TrimName(a), TrimName(b)) }

// IndexName returns the same text for all names that SameName holds equal.
func IndexName(name string) string { return FoldName(TrimName(name)) }

// Label returns the name that lists show to operators. HasName accepts it.
func (i Identity) Label() string { return cmp.Or(i.UserName, i.Email, i.Subject) }

// Names returns the identity with only its issuer and its names.
func (i Identity) Names() Identity {
	return Identity{Issuer: i.Issuer, Subject: i.Subject, Name: i.Name, Email: i.Email, UserName: i.UserName, UPN: i.UPN,
		EmailUnverified: i.EmailUnverified, EmailDoubted: i.EmailDoubted, EmailVouched: i.EmailVouched}
}

// FoldName returns the same text for all names that differ only in letter case, as strings.EqualFold defines it.
func FoldName(name string) string {
	return strings.Map(func(r rune) rune {
		if r < utf8.RuneSelf {
			return unicode.ToLower(r)
		}
		least := r
		for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
			least = min(least, other)
		}
		if least >= 'A' && least <= 'Z' { // such as the Kelvin sign
			return unicode.ToLower(least)
		}
		return least
	}, name)
}
