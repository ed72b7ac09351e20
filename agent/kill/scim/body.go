// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"encoding/json"
	"io"
	"maps"
	"mime"
	"net/http"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/jsonbody"
)

// maxAttributes limits the attributes in a request. Only maxBody limits memberships: some directories send one
// operation for each.
const maxAttributes = 1000

// Kinds of operations: RFC 7644, section 3.5.2.
const (
	opAdd     = "add"
	opReplace = "replace"
	opRemove  = "remove"
)

// read reads the body of a request, and parses it.
func read[T any](r *http.Request, parse func([]byte) (T, error)) (none T, _ error) {
	ct, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || ct != contentType && ct != "application/json" {
		return none, &requestError{http.StatusUnsupportedMediaType, "", "the content type must be " + contentType}
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return none, &requestError{http.StatusRequestEntityTooLarge, "", "the body is too large or incomplete"}
	}
	return parse(body)
}

// members is a JSON object of a request. Its names are as attributeName returns them.
type members map[string]json.RawMessage

// ambiguous is the value of an attribute that an object has twice. It's no JSON, so it fails wherever the attribute
// matters, and holds up nothing where it doesn't.
const ambiguous = "given more than once"

// parseObject reads an object.
func parseObject(raw []byte) (members, error) {
	fields, err := jsonbody.Fields(raw)
	if err != nil {
		return nil, badRequest("invalidSyntax", "%v", err)
	}

	o := make(members, len(fields))
	for _, field := range fields {
		o.add(attributeName(field.Name), field.Value)
	}
	return o, nil
}

func (o members) add(name string, value json.RawMessage) {
	if o[name] != nil {
		value = json.RawMessage(ambiguous)
	}
	o[name] = value
}

// attributeName returns the name of an attribute without its core schema, in lower case: RFC 7643, section 2.1.
func attributeName(path string) string {
	path = strings.ToLower(path)
	for _, schema := range []string{schemaUser, schemaGroup} {
		path = strings.TrimPrefix(path, strings.ToLower(schema)+":")
	}
	return path
}

func isNull(raw json.RawMessage) bool { return raw == nil || string(raw) == "null" }

// parseText reads a string that can be decoded without loss. A missing value is "".
func parseText(raw json.RawMessage) (s string, ok bool) {
	s, err := jsonbody.Text(raw)
	return s, err == nil
}

// parseName reads an attribute that identifies a resource. A blank one is "".
func parseName(attribute string, raw json.RawMessage) (string, error) {
	s, ok := parseText(raw)
	s = strings.Trim(s, "\t\r\n")

	switch {
	case !ok || !isName(s):
		return "", badRequest("invalidValue", "%s must be one printable UTF-8 string of up to %d bytes",
			attribute, directory.MaxName)
	case session.IsBlank(s):
		return "", nil
	}
	return s, nil
}

// parseBool reads a boolean. Some clients write it as a string, with a capital letter.
func parseBool(raw json.RawMessage) (value, ok bool) {
	text, isText := parseText(raw)
	if !isText {
		text = string(raw)
	}
	text = strings.ToLower(text)
	return text == "true", text == "true" || text == "false"
}

// parseList reads the value of a multi-valued attribute. Some clients send a single value without an array.
func parseList(raw json.RawMessage) (list []json.RawMessage) {
	if !isNull(raw) && json.Unmarshal(raw, &list) != nil {
		return []json.RawMessage{raw}
	}
	return list
}

// operation changes one attribute.
type operation struct {
	op string
	path
	value json.RawMessage
	// unreadable is set instead of the other fields if a part of the request isn't an operation at all.
	unreadable error
}

// operationsOf returns an operation for each member of an object. A name can be a path, such as name.givenName.
func operationsOf(op string, raw []byte) ([]operation, error) {
	o, err := parseObject(raw)
	if err != nil {
		return nil, err
	}

	var list []operation
	if core := strings.ToLower(schemaUser); o[core] != nil { // some clients nest it like an extension
		nested, err := parseObject(o[core])
		if err != nil {
			list = append(list, operation{unreadable: err})
		}
		for name, value := range nested {
			o.add(name, value)
		}
	}

	if len(o) > maxAttributes {
		return nil, badRequest("invalidSyntax", "an object has more than %d attributes", maxAttributes)
	}
	for _, name := range slices.Sorted(maps.Keys(o)) {
		list = append(list, operation{op: op, path: parsePath(name), value: o[name]})
	}
	return list, nil
}

// parsePatch reads a PatchOp.
func parsePatch(body []byte) (all []operation, _ error) {
	o, err := parseObject(body)
	if err != nil {
		return nil, err
	}
	var raws []json.RawMessage
	if json.Unmarshal(o["operations"], &raws) != nil || len(raws) == 0 {
		return nil, badRequest("invalidSyntax", "Operations is missing or empty")
	}

	attributes := 0
	for _, raw := range raws {
		some, err := parseOperation(raw)
		if err != nil { // another operation may deactivate the user
			some = []operation{{unreadable: err}}
		}

		all = append(all, some...)
		for _, o := range some {
			if o.attribute != "members" && o.attribute != "groups" {
				attributes++
			}
		}
		if attributes > maxAttributes {
			return nil, badRequest("invalidSyntax", "the operations change more than %d attributes", maxAttributes)
		}
	}
	return all, nil
}

func parseOperation(raw []byte) ([]operation, error) {
	o, err := parseObject(raw)
	if err != nil {
		return nil, err
	}
	op, _ := parseText(o["op"])
	op = strings.ToLower(op) // some clients write Replace
	text, ok := parseText(o["path"])
	switch {
	case op != opAdd && op != opReplace && op != opRemove:
		return nil, badRequest("invalidSyntax", "op must be add, replace, or remove")
	case !ok:
		return nil, badRequest("invalidSyntax", "path must be one UTF-8 string")
	case text == "":
		return operationsOf(op, o["value"])
	}
	return []operation{{op: op, path: parsePath(text), value: o["value"]}}, nil
}

// newValue returns the value of the attribute after the operation, or nil.
func (o *operation) newValue() json.RawMessage {
	if o.op == opRemove {
		return nil
	}
	return o.value
}
