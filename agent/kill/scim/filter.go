// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	grammar "github.com/scim2/filter-parser/v2"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// The library parses filters and paths: RFC 7644, sections 3.4.2.2 and 3.5.2. It does not decode the escapes of
// strings, and refuses some. So it gets each string as a number, which is an index into filter.texts.

// Limits on a filter or a path. The parser's time grows faster than the depth.
const (
	maxFilter   = 8 << 10 // bytes
	maxSkeleton = 512     // bytes outside strings
	maxBrackets = 12
)

var (
	quoted = lazy.Regexp(`"(?:[^"\\]|\\.)*"`)
	// afterBrackets is emails[type eq "work"].value eq "a". The grammar lacks this form, but clients send it.
	afterBrackets = lazy.Regexp(`\[([\w.]+ \w+ [\w"]+)\]\.(\w+ (?:(?i:pr)\b|\w+ [\w"]+))`)
)

// filter is a parsed filter. The zero filter matches everything.
type filter struct {
	root  grammar.Expression
	texts []string
}

// skeleton replaces the strings of a filter or a path by their indexes in texts, and runs of spaces by one.
func skeleton(text string) (_ string, texts []string, err error) {
	if len(text) > maxFilter {
		return "", nil, errors.New("too long")
	}
	text = quoted().ReplaceAllStringFunc(text, func(literal string) string {
		s, ok := parseText([]byte(literal))
		if !ok {
			err = errors.New("a string is not valid JSON in UTF-8")
		}
		texts = append(texts, s)
		return `"` + strconv.Itoa(len(texts)-1) + `"`
	})
	text = strings.Join(strings.Fields(text), " ")
	switch {
	case len(text) > maxSkeleton || strings.Count(text, "(")+strings.Count(text, "[") > maxBrackets:
		err = errors.New("too complex")
	case strings.Count(text, `"`) != 2*len(texts):
		err = errors.New("unterminated string")
	}
	return text, texts, err
}

func parseFilter(text string) (f filter, err error) {
	if text, f.texts, err = skeleton(text); err != nil {
		return f, badRequest("invalidFilter", "invalid filter: %v", err)
	}
	if text == "" {
		return f, nil
	}
	if f.root, err = grammar.ParseFilter([]byte(afterBrackets().ReplaceAllString(text, "[$1 and $2]"))); err != nil {
		return f, badRequest("invalidFilter", "the filter doesn't conform to RFC 7644, section 3.4.2.2")
	}
	return f, nil
}

// path is the target of an operation. Its names are in lower case.
type path struct {
	attribute, sub string
	where          filter // selects values of a multi-valued attribute
	malformed      bool   // only attribute is known
}

// simple returns the attribute if the path is all of it, or else "".
func (p *path) simple() string {
	if p.sub != "" || p.where.root != nil || p.malformed {
		return ""
	}
	return p.attribute
}

// parsePath does not fail, because a strange path to an attribute that is not stored must not stop a deactivation.
func parsePath(text string) (p path) {
	before, _, selects := strings.Cut(text, "[")
	p.attribute, p.sub, _ = strings.Cut(attributeName(strings.TrimSpace(before)), ".")
	if !selects {
		return p
	}
	text, texts, err := skeleton(text)
	var parsed grammar.Path
	if err == nil {
		parsed, err = grammar.ParsePath([]byte(text))
	}
	p.sub, p.where = strings.ToLower(parsed.SubAttributeName()), filter{parsed.ValueExpression, texts}
	p.malformed = err != nil || p.where.root == nil
	return p
}

// values returns the values of an attribute: strings, booleans, or the values of a multi-valued attribute. The name is
// in lower case, with a dot before a sub-attribute.
type values func(attribute string) []any

func (f filter) matches(v values) bool { return f.root == nil || f.eval(f.root, v) }

func (f filter) eval(e grammar.Expression, v values) bool {
	switch e := e.(type) {
	case *grammar.LogicalExpression:
		if e.Operator == grammar.AND {
			return f.eval(e.Left, v) && f.eval(e.Right, v)
		}
		return f.eval(e.Left, v) || f.eval(e.Right, v)
	case *grammar.NotExpression:
		return !f.eval(e.Expression, v)
	case *grammar.ValuePath:
		return slices.ContainsFunc(v(nameOf(e.AttributePath)), func(one any) bool {
			inner, ok := one.(values)
			return ok && f.eval(e.ValueFilter, inner)
		})
	case *grammar.AttributeExpression:
		name := nameOf(e.AttributePath)
		return slices.ContainsFunc(v(name), func(have any) bool {
			if inner, ok := have.(values); ok {
				have = inner("value")[0]
			}
			return compare(have, e.Operator, f.operand(e), name == "id" || name == "externalid")
		})
	}
	return false
}

func nameOf(p grammar.AttributePath) string { return attributeName(p.String()) }

// operand returns the value with which an expression compares.
func (f filter) operand(e *grammar.AttributeExpression) any {
	if index, ok := e.CompareValue.(string); ok {
		if i, err := strconv.Atoi(index); err == nil && i >= 0 && i < len(f.texts) {
			return f.texts[i]
		}
		return nil
	}
	return e.CompareValue
}

func compare(have any, op grammar.CompareOperator, want any, caseExact bool) bool {
	if op == grammar.PR || have == "" {
		return have != "" || op == grammar.NE
	}
	b, isText := want.(string)
	if flag, ok := have.(bool); ok && isText { // as in primary eq "True"
		have = strconv.FormatBool(flag)
	}
	if at, ok := have.(time.Time); ok {
		other, err := time.Parse(time.RFC3339, b)
		return err == nil && ordered(op, at.Compare(other))
	}
	a, ok := have.(string)
	if !ok || !isText {
		return op == grammar.EQ && have == want || op == grammar.NE && have != want
	}
	if !caseExact {
		a, b = session.FoldName(a), session.FoldName(b)
	}
	switch op {
	case grammar.CO:
		return strings.Contains(a, b)
	case grammar.SW:
		return strings.HasPrefix(a, b)
	case grammar.EW:
		return strings.HasSuffix(a, b)
	}
	return ordered(op, strings.Compare(a, b))
}

// ordered reports whether the result of a comparison satisfies an operator.
func ordered(op grammar.CompareOperator, order int) bool {
	switch {
	case order < 0:
		return op == grammar.NE || op == grammar.LT || op == grammar.LE
	case order > 0:
		return op == grammar.NE || op == grammar.GT || op == grammar.GE
	}
	return op == grammar.EQ || op == grammar.GE || op == grammar.LE
}

// allowed returns the strings of which an attribute must equal one for the filter to match, or nil if there is no such
// list.
func (f filter) allowed(attribute string) []string {
	switch e := f.root.(type) {
	case *grammar.AttributeExpression:
		if text, ok := f.operand(e).(string); ok && e.Operator == grammar.EQ && nameOf(e.AttributePath) == attribute {
			return []string{text}
		}
	case *grammar.LogicalExpression:
		left, right := filter{e.Left, f.texts}.allowed(attribute), filter{e.Right, f.texts}.allowed(attribute)
		if e.Operator == grammar.AND || left != nil && right != nil {
			return append(left, right...)
		}
	}
	return nil
}

// uses reports whether the filter has a condition on an attribute.
func (f filter) uses(attribute string) bool {
	switch e := f.root.(type) {
	case *grammar.AttributeExpression:
		return strings.EqualFold(e.AttributePath.AttributeName, attribute)
	case *grammar.ValuePath:
		return strings.EqualFold(e.AttributePath.AttributeName, attribute)
	case *grammar.NotExpression:
		return filter{root: e.Expression}.uses(attribute)
	case *grammar.LogicalExpression:
		return filter{root: e.Left}.uses(attribute) || filter{root: e.Right}.uses(attribute)
	}
	return false
}
