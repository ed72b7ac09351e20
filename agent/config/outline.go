// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"slices"

	"github.com/goccy/go-yaml/token"
)

// outline follows the nesting of tokens. The parser has no limits, and its work is quadratic in the depth, in the keys
// of a section, and in the number of empty values.
type outline struct {
	tokens  token.Tokens
	levels  []level // the first one stands for the file
	waiting bool    // the last key or dash has no value yet
	unusual int
}

// level is a section or a list that has begun and not ended.
type level struct {
	kind    token.Type // of the token that began it: a colon, a dash, [ or {
	column  int        // of its keys or dashes; 0 for brackets
	depth   int
	entries int
	path    int // bytes of its current key, and of the keys above
}

// checkOutline checks the limits on the shape of a file. It returns the tokens with a null for each empty value, which
// the parser would insert by moving all later tokens.
func checkOutline(tokens token.Tokens) (token.Tokens, *Problem) {
	o := &outline{tokens: tokens, levels: []level{{}}}
	out := make(token.Tokens, 0, len(tokens))
	for i, t := range tokens {
		o.step(i)
		if message := o.exceeded(); message != "" {
			return nil, problemAt(t, message, limitHint)
		}
		out = append(out, t)
		if o.waiting && o.endsValue(i+1) {
			at := *t.Position
			at.Column += 2
			out, o.waiting = append(out, token.New("null", " null", &at)), false
		}
	}
	isAlias := func(t *token.Token) bool { return t.Type == token.AliasType }
	if len(out) > maxAliased && slices.ContainsFunc(out, isAlias) {
		message := fmt.Sprintf("the file has aliases and more than %d keys, values, and punctuation marks", maxAliased)
		return nil, problemAt(out[maxAliased], message, limitHint)
	}
	return out, nil
}

func (o *outline) top() *level { return &o.levels[len(o.levels)-1] }

func (o *outline) pop() { o.levels = o.levels[:max(len(o.levels)-1, 1)] }

func (o *outline) push(kind token.Type, column int) {
	above := o.top()
	l := level{kind: kind, column: column, depth: above.depth + 1, path: above.path}
	if above.kind == token.MappingStartType && kind == token.MappingValueType { // a key of the section in braces
		above.entries++
		l.depth, l.entries = above.depth, above.entries-1
	}
	o.levels = append(o.levels, l)
}

// step moves past token i.
func (o *outline) step(i int) {
	if o.isUnusual(i) {
		o.unusual++
	}
	if o.top().kind == token.SequenceStartType && o.tokens[i].Type != token.SequenceEndType &&
		isOneOf(typeAt(o.tokens, i-1), token.SequenceStartType, token.CollectEntryType) {
		o.top().entries++
	}
	switch t := o.tokens[i]; t.Type {
	case token.SequenceStartType, token.MappingStartType:
		o.push(t.Type, 0)
		o.waiting = false
	case token.SequenceEndType, token.MappingEndType, token.CollectEntryType:
		for o.top().column > 0 {
			o.pop()
		}
		if t.Type != token.CollectEntryType {
			o.pop()
		}
	case token.SequenceEntryType:
		o.enter(t.Type, t.Position.Column, "")
	case token.MappingValueType:
		if i > 0 {
			o.enter(t.Type, o.keyColumn(i-1), o.tokens[i-1].Value)
		}
	case token.AnchorType, token.AliasType, token.TagType:
	default:
		isKey, isAnchor := typeAt(o.tokens, i+1) == token.MappingValueType, typeAt(o.tokens, i-1) == token.AnchorType
		o.waiting = o.waiting && (isKey || isAnchor)
	}
}

// keyColumn returns where the key in token i begins, with any anchor or tag before it.
func (o *outline) keyColumn(i int) int {
	line := o.tokens[i].Position.Line
	for _, j := range []int{i - 2, i - 1} {
		if j >= 0 && o.tokens[j].Indicator == token.NodePropertyIndicator && o.tokens[j].Position.Line == line {
			return o.tokens[j].Position.Column
		}
	}
	return o.tokens[i].Position.Column
}

// enter begins an entry of a section or a list: a key or a dash.
func (o *outline) enter(kind token.Type, column int, key string) {
	column = max(column, 1)
	for !o.waiting && (o.top().column > column || o.top().column == column && o.top().kind != kind) {
		o.pop()
	}
	if o.waiting || o.top().column != column {
		o.push(kind, column)
	}
	o.top().entries++
	o.top().path = o.levels[len(o.levels)-2].path + len(key)
	o.waiting = true
}

// endsValue reports whether token i shows that the current entry has no value.
func (o *outline) endsValue(i int) bool {
	if i == len(o.tokens) {
		return true
	}
	t, l := o.tokens[i], o.top()
	switch {
	case isOneOf(t.Type, token.CollectEntryType, token.MappingEndType, token.SequenceEndType):
		return true
	case o.levels[len(o.levels)-2].kind == token.MappingStartType: // columns mean nothing within braces
		return false
	case t.Position.Line == o.tokens[i-1].Position.Line:
		return false
	case t.Position.Column != l.column:
		return t.Position.Column < l.column
	case l.kind == token.SequenceEntryType:
		return t.Type == token.SequenceEntryType
	}
	return t.Indicator == token.NodePropertyIndicator || typeAt(o.tokens, i+1) == token.MappingValueType
}

// isUnusual reports whether token i is one that the parser handles slowly, and that a valid file has a few times at
// most. Below the limit, later steps give better messages for them.
func (o *outline) isUnusual(i int) bool {
	switch o.tokens[i].Type {
	case token.TagType, token.MappingKeyType, token.DirectiveType, token.DocumentHeaderType, token.DocumentEndType:
		return true
	case token.AnchorType:
		return typeAt(o.tokens, i+2) == token.AnchorType
	case token.CollectEntryType, token.MappingEndType: // after a key without a colon
		return o.top().kind == token.MappingStartType &&
			!isOneOf(typeAt(o.tokens, i-1), token.MappingStartType, token.CollectEntryType)
	}
	return false
}

// exceeded describes the limit that the last step went beyond, or returns "".
func (o *outline) exceeded() string {
	switch l := o.top(); {
	case l.depth > maxDepth:
		return fmt.Sprintf("sections and lists are nested more than %d deep", maxDepth)
	case l.kind == token.MappingValueType && l.entries > maxKeys:
		return fmt.Sprintf("this section has more than %d keys", maxKeys)
	case l.entries > maxItems:
		return fmt.Sprintf("this list has more than %d items", maxItems)
	case l.path > maxPath:
		return fmt.Sprintf("this key and its parent keys add up to more than %d bytes", maxPath)
	case o.unusual > maxUnusual:
		return fmt.Sprintf("the file has more than %d tags, document markers, or keys without a colon", maxUnusual)
	}
	return ""
}
