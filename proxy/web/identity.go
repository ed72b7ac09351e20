// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

const (
	tokenHeader = headerPrefix + "Token"
	// omittedHeader names the identity headers that were too long. They are left out, never shortened.
	omittedHeader = headerPrefix + "Omitted"
)

// addIdentity tells the application who the user is. The token may be empty.
func (a *Application) addIdentity(h http.Header, s *session.Session, token string) {
	var omitted []string
	set := func(name, value string) {
		if len(value) > a.room(name) {
			omitted = append(omitted, name)
		} else if value != "" {
			h.Set(name, value)
		}
	}
	for _, f := range [...]struct{ content, header, value string }{
		{"session", headerPrefix + "Session", s.ID.String()},
		{"issuer", headerPrefix + "Issuer", a.encode(s.Identity.Issuer)},
		{"subject", headerPrefix + "User", a.encode(s.Identity.Subject)},
		{"email", headerPrefix + "Email", a.encode(s.Identity.Verified().Email)},
		{"name", headerPrefix + "Name", a.encode(s.Identity.Name)},
		{"groups", headerPrefix + "Groups", a.encodeGroups(a.visible(s).Identity.Groups)},
		{"token", tokenHeader, token},
	} {
		set(f.header, f.value)
		for name, content := range a.Headers {
			if content == f.content {
				set(name, f.value)
			}
		}
	}
	if len(omitted) > 0 {
		slices.Sort(omitted)
		h.Set(omittedHeader, strings.Join(omitted, ","))
	}
}

// encode returns a text as the value of a header, or "" if it cannot be one.
func (a *Application) encode(text string) string {
	switch {
	case a.PercentEncode:
		return escape(text, needsPercent)
	case text != strings.TrimSpace(text): // servers remove the spaces, and could see another user
		return ""
	}
	return display.Replace(text, ' ', unicode.IsControl)
}

// encodeGroups returns a list with commas. It percent-encodes what could make an application read the name of another
// group.
func (a *Application) encodeGroups(groups []string) string {
	needs := misleadsInGroup
	if a.PercentEncode {
		needs = func(name string, i int, c rune) bool { return c == ',' || needsPercent(name, i, c) }
	}
	names := make([]string, len(groups))
	for i, name := range groups {
		names[i] = escape(name, needs)
	}
	return strings.Join(names, ",")
}

// escape percent-encodes the characters that needs selects. I is the index of c in the text.
func escape(text string, needs func(text string, i int, c rune) bool) string {
	var b strings.Builder
	copied := 0
	for i, c := range text {
		if needs(text, i, c) {
			_, size := utf8.DecodeRuneInString(text[i:])
			b.WriteString(text[copied:i])
			b.WriteString(strings.ReplaceAll(url.QueryEscape(text[i:i+size]), "+", "%20"))
			copied = i + size
		}
	}
	if copied == 0 {
		return text
	}
	return b.String() + text[copied:]
}

// needsPercent selects all but printable ASCII, a space at either end, and what decoders of URLs change: % and +.
func needsPercent(text string, i int, c rune) bool {
	return c < ' ' || c > '~' || c == '%' || c == '+' || c == ' ' && (i == 0 || i == len(text)-1)
}

// percentEscape matches text that begins with a percent-encoded byte.
var percentEscape = lazy.Regexp(`^%[0-9A-Fa-f]{2}`)

// misleadsInGroup selects commas, control characters, a space of any kind at either end, and a percent sign that looks
// like an escape.
func misleadsInGroup(name string, i int, c rune) bool {
	atEnd := i == 0 || i+utf8.RuneLen(c) == len(name)
	trimmed := atEnd && (unicode.IsSpace(c) || c == '\uFEFF') // JavaScript also trims the byte order mark
	return c == ',' || unicode.IsControl(c) || trimmed || c == '%' && percentEscape().MatchString(name[i:])
}
