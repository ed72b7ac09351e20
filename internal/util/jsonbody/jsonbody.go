// SPDX-License-Identifier: Apache-2.0

// Package jsonbody splits the body of a request into its fields, so that the caller can judge each one separately. A
// field that selects someone must be exact, while a mistake in any other text must not hold up a kill. Package
// encoding/json can do neither: it silently replaces what it can't decode, and lets the last of two fields win.
//
// The package knows no field by name.
package jsonbody

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"
)

// Field is a member of a JSON object. Value is valid JSON, except that it may have invalid Unicode or repeated names.
type Field struct {
	Name  string
	Value json.RawMessage
}

// Fields returns the members of the one JSON object in body, in order and including those with the same name. It
// accepts what templates add to JSON: a byte order mark, and unescaped control characters and backslashes in strings.
func Fields(body []byte) ([]Field, error) {
	body = repairStrings(bytes.TrimPrefix(body, []byte("\uFEFF")))
	decoder := jsontext.NewDecoder(bytes.NewBuffer(body), jsontext.AllowInvalidUTF8(true),
		jsontext.AllowDuplicateNames(true))

	open, err := decoder.ReadToken()
	if err != nil || open.Kind() != '{' {
		return nil, errors.New("not a JSON object")
	}

	var fields []Field
	for {
		token, err := decoder.ReadToken()
		if err != nil {
			return nil, err
		}
		if token.Kind() == '}' {
			break
		}

		// The decoder reuses the memory of a token and a value at its next call.
		name := token.String()
		if strings.ContainsRune(name, utf8.RuneError) { // ignoring it like an unknown field could drop a selector
			return nil, errors.New("the name of a field " + ErrNotUnicode.Error())
		}
		value, err := decoder.ReadValue()
		if err != nil {
			return nil, err
		}
		fields = append(fields, Field{name, bytes.Clone(value)})
	}

	_, err = decoder.ReadToken()
	if !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected data after the JSON object")
	}
	return fields, nil
}

// validEscape matches an escape sequence at the start of a text.
var validEscape = regexp.MustCompile(`^\\(["\\/bfnrt]|u[0-9a-fA-F]{4})`)

// repairStrings makes valid JSON of strings into which a template has pasted unescaped text.
func repairStrings(body []byte) []byte {
	repaired := make([]byte, 0, len(body))
	var inString, afterBackslash bool

	for i, b := range body {
		switch {
		case afterBackslash:
			afterBackslash = false
		case b == '"':
			inString = !inString
		case inString && b == '\\' && validEscape.Match(body[i:]):
			afterBackslash = true
		case inString && b == '\\':
			// Other backslashes in the same text may have passed for escapes, as in CORP\nick. Invalid UTF-8 marks the
			// text as damaged, so it can still be a reason but never a name.
			b = 0xff
		case inString && b < ' ':
			repaired = fmt.Appendf(repaired, `\u%04x`, b)
			continue
		}
		repaired = append(repaired, b)
	}
	return repaired
}

// Errors of [Text]. Each completes a sentence that begins with the name of the field.
var (
	ErrNotText    = errors.New("is not a string")
	ErrNotUnicode = errors.New("isn't valid UTF-8, or has an unescaped backslash or half of a surrogate pair")
)

// Text returns the string in a value, or an error if decoding would change it. A missing value and null are "".
func Text(value json.RawMessage) (string, error) {
	if len(value) == 0 || string(value) == "null" {
		return "", nil
	}
	if value[0] != '"' {
		return "", ErrNotText
	}

	text, err := jsontext.AppendUnquote(nil, value)
	if err != nil {
		return "", ErrNotUnicode
	}
	return string(text), nil
}

// AnyText returns a text for any value, such as a reason. A number, list, or object is returned as JSON. Never compare
// the result with a name.
func AnyText(value json.RawMessage) string {
	var text string
	err := json.Unmarshal(value, &text)
	if err != nil {
		return string(value)
	}
	return text
}
