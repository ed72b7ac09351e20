// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// document is a file while it is checked: its text, the places of its keys, and the problems.
type document struct {
	file     string
	lines    []string
	keys     map[string]*token.Token // the place of a key, or of an item of a list, by path
	values   map[string]ast.Node
	bad      map[string]bool // keys with a problem: each mistake is reported once
	misspelt map[string]bool // keys that are not missing, but misspelt
	problems Problems

	unchecked map[string]bool // keys whose files only the service can read
	warn      func(*Problem)

	rules          Rules
	compiled       map[compiledRule]error
	lostCharacters bool // the file is not UTF-8
}

// lineBreaks replaces all line breaks of YAML by the same one, so that lines can be counted.
var lineBreaks = strings.NewReplacer("\r\n", "\n", "\r", "\n")

func newDocument(file string, text string) *document {
	return &document{
		file:   file,
		lines:  strings.Split(lineBreaks.Replace(text), "\n"),
		keys:   map[string]*token.Token{},
		values: map[string]ast.Node{},
		bad:    map[string]bool{},

		misspelt:  map[string]bool{},
		unchecked: map[string]bool{},
		warn:      func(*Problem) {},

		compiled:       map[compiledRule]error{},
		lostCharacters: !utf8.ValidString(text),
	}
}

// parse returns the top of the one YAML document in the file, or nil with a problem noted.
func (d *document) parse() ast.Node {
	f, p := d.parseYAML()
	if p != nil {
		d.note(p)
		return nil
	}
	var docs []*ast.DocumentNode
	for _, doc := range f.Docs {
		if doc.Body != nil && doc.Body.Type() != ast.CommentType && doc.Body.Type() != ast.DirectiveType {
			docs = append(docs, doc)
		}
	}
	switch {
	case len(docs) == 0:
		d.note(&Problem{Message: "the file is empty", Hint: "a configuration needs at least one service"})
		return nil
	case len(docs) > 1:
		line, column := position(scalarToken(docs[1].Body))
		d.note(&Problem{Line: line, Column: column, Message: "a second YAML document starts here",
			Hint: "put everything in one document, without ---"})
		return nil
	}
	top, p := expandAliases(docs[0].Body)
	if p != nil {
		d.note(p)
		return nil
	}
	return top
}

func position(t *token.Token) (line, column int) {
	if t == nil || t.Position == nil {
		return 0, 0
	}
	return t.Position.Line, max(t.Position.Column, 1)
}

// note adds a problem, with its position if that is known.
func (d *document) note(p *Problem) {
	if d.full() {
		return
	}
	if len(d.problems) == maxProblems {
		p = &Problem{Message: fmt.Sprintf("there are more than %d problems", maxProblems), Hint: "fix these first"}
	}
	d.blameNoBreakSpace(p)
	p.File = d.file
	p.Message, p.Hint = listing.Excerpt(p.Message, maxShown), listing.Excerpt(p.Hint, maxShown)
	p.Excerpt = excerpt(d.lines, p.Line, p.Column)
	d.problems = append(d.problems, p)
}

// full reports whether further problems would be dropped.
func (d *document) full() bool { return len(d.problems) > maxProblems }

// warnOf reports a doubt about a value that does not keep the configuration from loading.
func (d *document) warnOf(key, message, hint string) {
	line, column := d.whereValue(key)
	d.warn(&Problem{File: d.file, Line: line, Column: column, Key: key, Message: message, Hint: hint})
}

// wrong reports a wrong value, unless a problem with it, or with a key above it, was reported before.
func (d *document) wrong(key, message, hint string) {
	line, column := d.whereValue(key)
	d.wrongAt(line, column, key, message, hint)
}

// wrongKey is wrong, but points at the key instead of the value.
func (d *document) wrongKey(key, message, hint string) {
	line, column := d.whereKey(key)
	d.wrongAt(line, column, key, message, hint)
}

func (d *document) wrongAt(line, column int, key, message, hint string) {
	if d.full() {
		return
	}
	for k := key; k != ""; k = parent(k) {
		if d.bad[k] {
			return
		}
	}
	d.bad[key] = true
	d.note(&Problem{Line: line, Column: column, Key: key, Message: message, Hint: hint})
}

func (d *document) whereValue(key string) (line, column int) {
	if n := d.values[key]; n != nil {
		return position(scalarToken(n))
	}
	return d.whereKey(key)
}

// whereKey returns the position of a key, or of the nearest key above it that is in the file.
func (d *document) whereKey(key string) (line, column int) {
	for ; key != ""; key = parent(key) {
		if t := d.keys[key]; t != nil {
			return position(t)
		}
	}
	return 0, 0
}

// parent cuts the last element off a path: services[0].listen[1], services[0].listen, services[0].
func parent(key string) string {
	return key[:max(strings.LastIndexAny(key, ".["), 0)]
}

// scalarToken returns the first token of a value.
func scalarToken(n ast.Node) *token.Token {
	switch n := n.(type) {
	case *ast.LiteralNode:
		return n.Start
	case *ast.MappingNode:
		if len(n.Values) > 0 {
			return n.Values[0].Key.GetToken()
		}
	case *ast.MappingValueNode:
		return n.Key.GetToken()
	}
	return n.GetToken()
}
