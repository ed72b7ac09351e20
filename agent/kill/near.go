// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

const (
	maxNear = 5 // suggestions
	// minTypo is the shortest name in which a mistake can be told from another name, in bytes.
	minTypo = 3
	// longName is the length from which a name may have two mistakes.
	longName = 10
)

// Near returns names of known users that resemble a name, the most similar first. It returns none if a user has the
// name. A full name, such as "Alice Example", leads to a name that selects the user.
func (x *Executor) Near(name string) []string {
	people, _ := x.Table.Resolve(session.Match{Name: name})
	if len(x.withPrograms(people, api.KillRequest{Subject: name})) > 0 {
		return nil
	}

	var names []candidate
	for _, p := range x.Settings.Load().Programs() {
		names = append(names, candidate{p.Subject, p.Subject})
	}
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
	mistakes := map[string]int{}
	for _, c := range candidates {
		n, resembles := compareNames(strings.ToLower(typed), strings.ToLower(c.text))
		if old, seen := mistakes[c.name]; resembles && (!seen || n < old) {
			mistakes[c.name] = n
		}
	}

	list := slices.SortedFunc(maps.Keys(mistakes), func(a, b string) int {
		return cmp.Or(cmp.Compare(mistakes[a], mistakes[b]), cmp.Compare(a, b))
	})
	return list[:min(len(list), maxNear)]
}

// compareNames reports whether typed looks like a slip for known, and how far off it is. A match fails the kill's
// verdict, so a colleague's name must not count. That's why the domain of an address makes two names no more alike.
func compareNames(typed, known string) (mistakes int, resembles bool) {
	typedName, typedDomain, _ := strings.Cut(typed, "@")
	knownName, knownDomain, _ := strings.Cut(known, "@")

	switch {
	case knownName == "":
		return 0, false
	case typedName == knownName:
		return listing.Distance(typedDomain, knownDomain), mayBeOneOrganization(typedDomain, knownDomain)
	case len(typedName) < minTypo:
		return 0, false
	case typedDomain != "" && knownDomain != "" && typedDomain != knownDomain:
		return 0, false
	case typedDomain == "" && slices.Contains(strings.FieldsFunc(knownName, isSeparator), typedName):
		return len(known) - len(typed), true // "alice" for "alice.smith"
	case differInNumbers(typedName, knownName):
		return 0, false
	}

	allowed := 1
	if len(typedName) >= longName {
		allowed = 2
	}
	if max(len(knownName)-len(typedName), len(typedName)-len(knownName)) > allowed {
		return 0, false
	}
	mistakes = listing.Distance(typedName, knownName)
	return mistakes, mistakes <= allowed
}

// mayBeOneOrganization is true for a misspelled or missing domain, a subdomain, and another top-level domain.
func mayBeOneOrganization(a, b string) bool {
	labelA, _, _ := strings.Cut(a, ".")
	labelB, _, _ := strings.Cut(b, ".")
	return strings.HasSuffix(a, b) || strings.HasSuffix(b, a) || labelA == labelB || listing.Distance(a, b) <= 2
}

func isSeparator(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }

// differInNumbers reports whether two names are like e1041 and e1042. Nearly every numbered name has such a neighbor.
func differInNumbers(a, b string) bool {
	const digits = "0123456789"
	stemA := strings.TrimRight(a, digits)
	stemB := strings.TrimRight(b, digits)
	return stemA == stemB && stemA != a && stemB != b
}
