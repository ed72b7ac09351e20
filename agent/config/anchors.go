// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"

	"github.com/goccy/go-yaml/ast"
)

// templatePrefix begins the top-level keys that are ignored. They are a place for anchors, as in Docker Compose.
const templatePrefix = "x-"

// expander removes anchors, aliases and merge keys from a syntax tree. An alias becomes the node of its anchor, not a
// copy, so the size of the result is known before anything of that size is made.
type expander struct {
	anchors       map[string]anchor
	values, bytes int      // so far, with all aliases written out
	problem       *Problem // the first one, which ends the work
}

// anchor is a named node with its expanded size.
type anchor struct {
	node          ast.Node
	values, bytes int
}

// expandAliases returns top without anchors, aliases and merge keys. It changes top.
func expandAliases(top ast.Node) (ast.Node, *Problem) {
	e := &expander{anchors: map[string]anchor{}}
	top = e.expand(top)
	return top, e.problem
}

func (e *expander) fail(n ast.Node, message, hint string) {
	if e.problem == nil {
		e.problem = problemAt(n.GetToken(), message, hint)
	}
}

func (e *expander) expand(n ast.Node) ast.Node {
	if n == nil || e.problem != nil {
		return n
	}
	switch n := n.(type) {
	case *ast.AnchorNode:
		name, values, bytes := n.Name.GetToken().Value, e.values, e.bytes
		delete(e.anchors, name) // a value cannot contain itself
		value := e.expand(n.Value)

		// After a tab, the library takes the value's first word for a part of the name, which could invert a rule.
		// Counting the name as the value's source lets findTab refuse that.
		if written := n.Name.GetToken().Origin; hasInnerTab(written) && isScalarNode(value) {
			value.GetToken().Origin = written + value.GetToken().Origin
		}
		e.anchors[name] = anchor{value, e.values - values, e.bytes - bytes}
		return value
	case *ast.AliasNode:
		return e.follow(n)
	case *ast.SequenceNode:
		for i, item := range n.Values {
			n.Values[i] = e.expand(item)
		}
	case *ast.MappingNode:
		for _, pair := range n.Values {
			pair.Value = e.expand(pair.Value)
		}
		e.merge(n)
	default:
		text, _ := scalarText(n)
		e.bytes += len(text)
	}
	e.values++
	return n
}

// follow returns the value of an alias, and counts it.
func (e *expander) follow(n *ast.AliasNode) ast.Node {
	name := n.Value.GetToken().Value
	a, found := e.anchors[name]
	if !found {
		e.fail(n, fmt.Sprintf("the anchor &%s isn't fully defined before this alias", name),
			"define it earlier in the file; text that starts with * must be quoted")
		return n
	}
	e.values, e.bytes = e.values+a.values, e.bytes+a.bytes
	if e.values > maxValues || e.bytes > maxExpanded {
		e.fail(n, fmt.Sprintf("aliases expand the file to more than %d values or %d bytes", maxValues, maxExpanded),
			limitHint)
	}
	return a.node
}

// merge replaces the key << of a section by the keys that it names. The section's own keys win, then earlier sources.
func (e *expander) merge(m *ast.MappingNode) {
	var pairs []*ast.MappingValueNode
	var merge *ast.MappingValueNode
	for _, pair := range m.Values {
		switch {
		case !pair.Key.IsMergeKey():
			pairs = append(pairs, pair)
		case merge != nil:
			e.fail(pair.Key, "<< appears twice", "use <<: [*first, *second]")
		default:
			merge = pair
		}
	}
	if merge == nil || e.problem != nil {
		return
	}
	from := map[string]int{} // the source of each key
	for _, pair := range pairs {
		from[pair.Key.GetToken().Value] = -1
	}
	for i, source := range itemsOf(merge.Value) {
		section, ok := source.(*ast.MappingNode)
		if !ok {
			e.fail(merge.Key, "<< expects keys and values, got "+describe(source), "use <<: *NAME")
			return
		}
		for _, pair := range section.Values {
			key := pair.Key.GetToken().Value
			if first, taken := from[key]; !taken || first == i { // decode reports a key that one source has twice
				from[key], pairs = i, append(pairs, pair)
			}
		}
	}
	m.Values = pairs
}

// itemsOf returns the items of a list. Any other value stands for a list of one.
func itemsOf(n ast.Node) []ast.Node {
	if list, ok := n.(*ast.SequenceNode); ok {
		return list.Values
	}
	return []ast.Node{n}
}
