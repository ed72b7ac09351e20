// SPDX-License-Identifier: Apache-2.0

// Package groups converts the group names that a provider reports into a session's groups. It's protocol-independent.
//
// A policy can deny access to a group, so no group is ever dropped or given another group's name. Names keep all their
// characters, so code that writes one to a terminal or a header must escape it.
package groups

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

const (
	// MaxCount is the maximum number of groups of a user.
	MaxCount = 2000
	// MaxName is the maximum length of a name in bytes. Nodes accept no longer one from each other.
	MaxName = 2048
	// MaxTotal is the maximum length of all names of a user in bytes.
	MaxTotal = MaxCount * 256

	keptBytes = 200 // of each end of a name that is shortened
)

// ErrTooMany is in each error about the number of a user's groups. It refuses a sign-in, and ends a session.
var ErrTooMany = errors.New("the user is in too many groups")

// digestMark matches what shorten puts in the middle of a name.
var digestMark = lazy.Regexp(`\[sha256:[0-9a-f]{64}\]`)

// Clean returns the groups of a session, in the provider's order. It does not modify names. It leaves out the empty
// name, which some providers send for a user without groups. It shortens a name that other nodes would refuse: one
// that is longer than MaxName, or not UTF-8. It returns an error only if there are too many groups.
//
// Call it once, with the provider's values. It also shortens a name that looks shortened, so that nobody can imitate
// a long group.
func Clean(names []string) ([]string, error) {
	var groups []string
	total := 0
	for _, name := range names {
		if name == "" {
			continue
		}
		if len(name) > MaxName || !utf8.ValidString(name) || digestMark().MatchString(name) {
			name = shorten(name)
		}
		groups, total = append(groups, name), total+len(name)
		if len(groups) > MaxCount || total > MaxTotal {
			return nil, fmt.Errorf("%w: more than %d, or more than %d bytes of names; "+
				"have the provider send only the groups that policies use", ErrTooMany, MaxCount, MaxTotal)
		}
	}
	return groups, nil
}

// shorten replaces the middle of a name by the digest of the whole. Rules about its beginning or end still apply.
func shorten(name string) string {
	n := min(keptBytes, len(name)/2)
	head, tail := strings.ToValidUTF8(name[:n], ""), strings.ToValidUTF8(name[len(name)-n:], "")
	return fmt.Sprintf("%s[sha256:%x]%s", head, sha256.Sum256([]byte(name)), tail)
}
