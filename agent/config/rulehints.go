// SPDX-License-Identifier: Apache-2.0

package config

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// maxCorrected is the length of the longest rule that gets a correction, in bytes. A hint must show all of it.
const maxCorrected = 400

// The parts of patterns that match a text in quotes, and a variable that is a list.
const (
	quotedText   = `("[^"\\]*"|'[^'\\]*')`
	listVariable = `(identity\.groups|identity\.amr|grants)`
)

var (
	// ruleKey matches the keys whose values are rules.
	ruleKey = lazy.Regexp(`^((services|admins|machines)\[\d+\](\.accounts\[\d+\])?\.allow|grants\[\d+\]\.(give|take))$`)

	// groupName matches a word that can hardly be meant as an expression, unless it begins with a variable.
	groupName   = lazy.Regexp(`^[\pL\pN_/][\pL\pN_/.:@-]*$`)
	hasVariable = lazy.Regexp(`\b(identity|service|node|connector|session|request|claims)\.|^(identity|source|grants|now)$`)

	listEqualsText = lazy.Regexp(`\b` + listVariable + `\s*==?\s*` + quotedText)
	textEqualsList = lazy.Regexp(quotedText + `\s*==?\s*` + listVariable + `\b`)
	wordInList     = lazy.Regexp(`(^|[\s(])([\pL_][\pL\pN_-]*)\s+in\s+` + listVariable + `\b`)

	straightDouble = strings.NewReplacer("“", `"`, "”", `"`, "„", `"`, "«", `"`, "»", `"`)
	straightSingle = strings.NewReplacer("‘", "'", "’", "'", "‚", "'")
)

// CorrectRule returns the rule that the author of a wrong one has probably meant, or "". Compile accepts the result.
func CorrectRule(expr string, compile func(string) error) string {
	expr = strings.TrimSpace(expr)
	hasComment := strings.Contains(expr, "\n") && strings.Contains(expr, "//") // on one line, it would hide the rest
	if len(expr) > maxCorrected || hasComment {
		return ""
	}
	if isPolicyWord(expr) {
		return ""
	}
	expr = strings.ReplaceAll(expr, "\n", " ")

	// The smallest change comes first, because a curly apostrophe can be part of a name.
	double := straightDouble.Replace(expr)
	for _, text := range []string{expr, double, straightSingle.Replace(double)} {
		for _, rule := range []string{groupsRule(groupsIn(text)), withIn(text), withIn(unquote(text))} {
			if rule != "" && compile(rule) == nil {
				return rule
			}
		}
	}
	return ""
}

func isPolicyWord(expr string) bool { return slices.Contains(policyWords, strings.ToLower(expr)) }

// unquote removes the quotes around a whole text, if it has any.
func unquote(text string) string {
	if len(text) >= 2 && quotedWhole(text) {
		return text[1 : len(text)-1]
	}
	return text
}

// withIn corrects the tests whether a list has a text.
func withIn(expr string) string {
	expr = listEqualsText().ReplaceAllString(expr, "$2 in $1")
	expr = textEqualsList().ReplaceAllString(expr, "$1 in $2")
	return wordInList().ReplaceAllString(expr, `$1"$2" in $3`)
}

// groupsIn returns the names in texts such as dba, "Domain Admins" and [dba, sre]. For other texts it returns nil.
func groupsIn(text string) (names []string) {
	for item := range strings.SplitSeq(strings.Trim(text, "[]"), ",") {
		item = strings.TrimSpace(item)
		name := unquote(item)
		if name == item && !groupName().MatchString(name) {
			return nil
		}
		names = append(names, name)
	}
	return names
}

// groupsRule returns the rule for the members of any of the groups. It returns "" unless all of them look like names.
func groupsRule(names []string) string {
	var quoted []string
	for _, name := range names {
		isTruthValue := strings.EqualFold(name, "true") || strings.EqualFold(name, "false")
		isRule := strings.Contains(name, `"`) || hasVariable().MatchString(name)
		if name == "" || name == "*" || isTruthValue || isRule || isAddress(name) {
			return ""
		}
		quoted = append(quoted, strconv.Quote(name))
	}

	switch len(quoted) {
	case 0:
		return ""
	case 1:
		return quoted[0] + " in identity.groups"
	}
	return "sets.intersects(identity.groups, [" + strings.Join(quoted, ", ") + "])"
}

// isAddress reports whether a name looks like an email address, an IP address or a prefix. Taken for a group, it would
// most likely give a valid rule that refuses everybody.
func isAddress(name string) bool {
	ip, _, _ := strings.Cut(name, "/")
	_, err := netip.ParseAddr(ip)
	return err == nil || strings.Contains(name, "@")
}

// ruleHint returns the hint for a wrong rule at key. Without a correction, it gives an example.
func ruleHint(key, correction string) string {
	name := key[strings.LastIndexByte(key, '.')+1:]
	if correction != "" {
		return "did you mean " + name + ": " + quote(correction)
	}

	example := `"dba" in identity.groups`
	if isMachineKey(key) {
		example = `claims.sub == "deploy"`
	}
	return "see docs/reference/policy.md; for example, " + name + ": " + quote(example)
}

// isMachineKey reports whether a key belongs to an issuer of machines' tokens, whose rule sees only claims.
func isMachineKey(key string) bool { return strings.HasPrefix(key, "machines[") }

// collectionHint returns the hint for a list or a section in place of a rule. It returns "" for other keys.
func collectionHint(key string, n ast.Node) string {
	if !ruleKey().MatchString(key) {
		return ""
	}

	var names []string
	for _, item := range itemsOf(n) {
		if item == nil {
			continue
		}
		name, isScalar := scalarText(item)
		if !isScalar || isMachineKey(key) {
			return ruleHint(key, "")
		}
		names = append(names, unquote(straightDouble.Replace(name)))
	}

	rule := groupsRule(names)
	if len(rule) > maxCorrected || len(names) == 1 && isPolicyWord(names[0]) {
		rule = ""
	}
	return ruleHint(key, rule)
}
