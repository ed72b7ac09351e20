// SPDX-License-Identifier: Apache-2.0

package config

import "strings"

// unquoted returns a hint for a line with an expression that needs quotes. For example, YAML takes "dba" for the whole value in
// allow: "dba" in groups. The hint is empty if the line has no expression, or a quoted one.
func (d *document) unquoted(line int) (column int, hint string) {
	for _, key := range []string{"allow:", "give:", "take:"} {
		if column, hint = d.unquotedAfter(key, line); hint != "" {
			break
		}
	}
	return column, hint
}

func (d *document) unquotedAfter(key string, line int) (column int, hint string) {
	if line < 1 || line > len(d.lines) {
		return 0, ""
	}
	text := d.lines[line-1]
	before, expr, found := strings.Cut(text, key+" ")
	if !found || strings.Trim(before, " -") != "" && !strings.Contains(before, "{") {
		return 0, ""
	}
	expr, _, _ = strings.Cut(expr, " #") // a comment
	if strings.Contains(before, "{") {
		if end := strings.LastIndexByte(expr, '}'); end >= 0 {
			expr = expr[:end]
		}
	}
	expr = strings.TrimSpace(expr)
	if expr == "" || strings.ContainsAny(expr[:1], "|>") || quotedWhole(expr) {
		return 0, ""
	}
	column = len([]rune(before+key)) + 2
	return column, "quote the whole expression: " + key + " " + quote(expr)
}

// quotedWhole reports whether the quote that expr begins with, if any, ends with expr.
func quotedWhole(expr string) bool {
	return strings.ContainsAny(expr[:1], `'"`) && strings.IndexByte(expr[1:], expr[0]) == len(expr)-2
}

// quote writes an expression as a YAML string.
func quote(expr string) string {
	if strings.Contains(expr, "'") && !strings.ContainsAny(expr, `"\`) {
		return `"` + expr + `"`
	}
	return "'" + strings.ReplaceAll(expr, "'", "''") + "'"
}

// policyWords are what people write for the expressions true and false.
var policyWords = []string{
	"yes", "no", "on", "off", "all", "any", "none", "everyone", "everybody", "authenticated", "nobody", "*",
}
