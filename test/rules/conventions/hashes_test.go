// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"go/scanner"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// shortHash matches a word like a commit's short hash. After a dot, it belongs to a version, which has its date.
var shortHash = regexp.MustCompile(`(?:^|[^\w.#])([0-9a-f]{7,8})\b`)

// notHashes are a kind of key, the manual's example of a node's ID, and the start of a public issuer's UUID.
var notHashes = []string{"ed25519", "1a2b3c4d", "9188040d"}

// Nobody can put hashes in order. So messages and the manual name a release by the date that curfew version shows.
func TestReleasesAreNamedByDate(t *testing.T) {
	texts := map[string]string{
		"the manual":      readAll(t, "docs", ".md") + read(t, "../../../README.md"),
		"package scripts": readAll(t, "packaging", ".sh"),
	}
	for _, dir := range []string{"agent", "bpf", "cmd", "gossip", "internal", "proxy"} {
		texts["a string in "+dir] = stringsOf(readAll(t, dir, ".go"))
	}

	for place, text := range texts {
		for _, m := range shortHash.FindAllStringSubmatch(text, -1) {
			word := m[1]
			isMixed := strings.ContainsAny(word, "abcdef") && strings.ContainsAny(word, "0123456789")
			if isMixed && !slices.Contains(notHashes, word) {
				t.Errorf("%s: %s looks like a commit's hash; name the release by its date", place, word)
			}
		}
	}
}

// stringsOf returns the string literals of Go source, one on a line.
func stringsOf(source string) string {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), []byte(source), nil, 0)

	var all strings.Builder
	for {
		switch _, kind, text := s.Scan(); kind {
		case token.EOF:
			return all.String()
		case token.STRING:
			all.WriteString(text + "\n")
		}
	}
}
