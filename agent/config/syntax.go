// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/scanner"
	"github.com/goccy/go-yaml/token"
)

// parseYAML returns the syntax tree of the file, or its first problem.
func (d *document) parseYAML() (*ast.File, *Problem) {
	if p := checkText(d.lines); p != nil {
		return nil, p
	}
	var s scanner.Scanner
	s.Init(strings.Join(d.lines, "\n"))
	tokens, _ := s.Scan() // it reads to the end, or to an invalid token that has the error
	if t := tokens.InvalidToken(); t != nil {
		return nil, d.explain(problemAt(t, t.Error, ""))
	}
	tokens = slices.DeleteFunc(tokens, func(t *token.Token) bool { return t.Type == token.CommentType })
	tokens, p := checkOutline(joinColons(tokens))
	if p != nil {
		return nil, p
	}
	f, err := parser.Parse(tokens, 0, parser.AllowDuplicateMapKey()) // decode reports all duplicates
	if syntax, ok := errors.AsType[yaml.Error](err); ok {
		return nil, d.explain(problemAt(syntax.GetToken(), syntax.GetMessage(), ""))
	} else if err != nil {
		return nil, &Problem{Message: err.Error()}
	}
	return f, nil
}

func problemAt(t *token.Token, message, hint string) *Problem {
	line, column := position(t)
	return &Problem{Line: line, Column: column, Message: message, Hint: hint}
}

// explain gives a syntax error its likely cause.
func (d *document) explain(p *Problem) *Problem {
	if p.Line < 1 || p.Line > len(d.lines) || d.blameIndentation(p, p.Line) {
		return p
	}
	line := d.lines[p.Line-1]
	switch column, hint := d.unquoted(p.Line); {
	case strings.Contains(line, " ${"):
		p.Hint = `inside { }, a path that contains a variable must be quoted: "${` + credentialsVariable + `}/NAME"`
	case d.blameIndentation(p, p.Line+1): // the scanner takes such a line for the rest of the value before it
	case hint != "":
		p.Column, p.Message, p.Hint = column, "this expression is not valid YAML", hint
	case strings.Contains(line, "[::"):
		p.Hint = `an IPv6 address must be quoted: "[::]:8443"`
	}
	return p
}

// blameNoBreakSpace rewrites a problem in a line that has a no-break space outside quotes and comments. Mail programs and
// web pages put them in, and nobody can see them. The scanner can take such a line for the start of the next one.
func (d *document) blameNoBreakSpace(p *Problem) {
	for _, number := range []int{p.Line, p.Line - 1} {
		if number < 1 || number > len(d.lines) {
			continue
		}

		before, _, found := strings.Cut(d.lines[number-1], "\u00a0")
		followsColon := strings.HasSuffix(before, ":")
		if !found || strings.ContainsAny(before, `#"'`) || (number != p.Line && !followsColon) {
			continue
		}

		p.Line = number
		p.Column = utf8.RuneCountInString(before) + 1
		p.Hint = "replace it with a space"
		switch {
		case followsColon:
			p.Message = "a non-breaking space follows the colon"
		case strings.TrimSpace(before) == "":
			p.Message = "this line is indented with a non-breaking space"
		default:
			p.Message = "there is a non-breaking space here"
		}
		return
	}
}

// blameIndentation rewrites p and returns true if a line is indented with a character that only looks like spaces.
func (d *document) blameIndentation(p *Problem, line int) bool {
	if line < 1 || line > len(d.lines) {
		return false
	}
	rest := strings.TrimLeft(d.lines[line-1], " ")
	first, _ := utf8.DecodeRuneInString(rest)
	name := map[rune]string{'\t': "a tab", '\u00a0': "a non-breaking space"}[first]
	if name == "" {
		return false
	}
	p.Line, p.Column = line, len(d.lines[line-1])-len(rest)+1
	p.Message, p.Hint = "this line is indented with "+name, "YAML only allows spaces for indentation"
	return true
}

// joinColons mends a fault of the scanner, which splits values within braces at a colon: {listen: [0.0.0.0:5432]}
// and {upstream: &db db:5432}. It reuses the memory of tokens.
func joinColons(tokens token.Tokens) token.Tokens {
	var open []token.Type
	out := tokens[:0]
	for i := 0; i < len(tokens); i++ {
		t := tokens[i]
		switch t.Type {
		case token.SequenceStartType, token.MappingStartType:
			open = append(open, t.Type)
		case token.SequenceEndType, token.MappingEndType:
			open = open[:max(len(open)-1, 0)]
		}
		anchored := typeAt(out, len(out)-2) == token.AnchorType
		begins := isOneOf(typeAt(out, len(out)-1), token.SequenceStartType, token.CollectEntryType)
		if len(open) > 0 && (anchored || begins && open[len(open)-1] == token.SequenceStartType) {
			if n := splitValue(tokens[i:]); n > 0 {
				var text strings.Builder
				for _, part := range tokens[i : i+n] {
					text.WriteString(part.Origin)
				}
				t = token.String(strings.TrimSpace(text.String()), text.String(), t.Position)
				i += n - 1
			}
		}
		out = append(out, t)
	}
	return out
}

// splitValue returns how many tokens at the start are parts of one plain value with a colon, or 0.
func splitValue(tokens token.Tokens) int {
	colon := 0
	if tokens[0].Indicator == token.NotIndicator {
		colon = 1
	}
	if typeAt(tokens, colon) != token.MappingValueType {
		return 0
	}
	end := colon + 1
	for ; end < len(tokens); end++ {
		if t := tokens[end]; t.Indicator == token.FlowCollectionIndicator || strings.IndexAny(t.Origin, " \t\n") == 0 {
			break
		}
	}
	if end == colon+1 { // a key
		return 0
	}
	return end
}

// typeAt returns the type of a token, or UnknownType if i is out of range.
func typeAt(tokens token.Tokens, i int) token.Type {
	if i < 0 || i >= len(tokens) {
		return token.UnknownType
	}
	return tokens[i].Type
}

func isOneOf(t token.Type, types ...token.Type) bool { return slices.Contains(types, t) }
