// SPDX-License-Identifier: Apache-2.0

//go:build linux

package order

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/util/spelling"
)

const (
	maxNear   = 5 // suggestions
	minInside = 3 // bytes of a name that is suggested as a part of another
)

// Near returns names of known users that resemble a name, the most similar first. It returns none if a user has the
// name. A full name, such as "Alice Example", leads to a name that selects the user.
func (x *Executor) Near(name string) []string {
	if people, _ := x.Table.Resolve(session.Match{Name: name}); len(people) > 0 {
		return nil
	}
	var names []candidate
	for _, i := range x.Table.People() {
		if i.Issuer == session.MethodDrill {
			continue
		}
		for _, own := range []string{i.UserName, i.UPN, i.Email, i.Subject} {
			names = append(names, candidate{own, own})
		}
		names = append(names, candidate{i.Name, i.Label()})
	}
	return nearest(name, names)
}

// candidate is a name to suggest, if the typed name resembles a text.
type candidate struct{ text, name string }

func nearest(typed string, candidates []candidate) []string {
	typed = strings.ToLower(typed)
	allowed, mistakes := min(len(typed)/4+1, 3), map[string]int{}
	for _, c := range candidates {
		text := strings.ToLower(c.text)
		n := allowed + 1
		switch {
		case text == "":
			continue
		case max(len(text)-len(typed), len(typed)-len(text)) <= allowed:
			n = spelling.Distance(typed, text)
		}
		local, _, _ := strings.Cut(typed, "@")
		if len(local) >= minInside && strings.Contains(text, local) {
			n = min(n, allowed)
		}
		if old, seen := mistakes[c.name]; n <= allowed && (!seen || n < old) {
			mistakes[c.name] = n
		}
	}
	list := slices.SortedFunc(maps.Keys(mistakes), func(a, b string) int {
		return cmp.Or(cmp.Compare(mistakes[a], mistakes[b]), cmp.Compare(a, b))
	})
	return list[:min(len(list), maxNear)]
}
