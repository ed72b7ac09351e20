// SPDX-License-Identifier: Apache-2.0

package server

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/jsonbody"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Every body and query passes through this file, so handlers get only selectors that mean what the caller sent.

// maxName is the longest name in a request, in bytes. All nodes store the names in a kill or a lock.
const maxName = 1024

// nameFields are the fields and query parameters, of any route, that select someone or something by a name or an ID.
var nameFields = []string{
	"session", "subject", "issuer", "group", "who", "person", "by", "near", "filter",
	"service", "node", "id", "name", "provider", "transmitter", "stream", "remove", "promote", "stopped",
}

// otherSelectors select too, but have their own syntax and limits.
var otherSelectors = []string{"where", "connection", "token"}

// readJSON is [readSelectors] for a route on which a blank selector can't select more than a missing one.
func readJSON(r *http.Request, v any) error {
	_, err := readSelectors(r, v)
	return err
}

// readSelectors decodes a body, which must be one JSON object, into v. It matches keys in any letter case, and cleans
// the reason. Selectors that are null or blank stay unset in v, and it returns their names: see [refuseBlank].
func readSelectors(r *http.Request, v any) (blank []string, _ error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, unreadable(err)
	}
	if string(bytes.TrimSpace(body)) == "null" { // some clients send this for a request without fields
		return nil, nil
	}
	fields, err := jsonbody.Fields(body)
	if err != nil {
		return nil, unreadable(err)
	}

	checked := map[string]any{}
	for _, field := range fields {
		name := session.FoldName(field.Name)
		if name == "reason" { // it selects nobody, so nothing about it is a cause for refusal
			checked[name] = session.CleanMessage(jsonbody.AnyText(field.Value))
			continue
		}

		_, isRepeated := checked[name]
		if isRepeated {
			return nil, badField(name, "is given more than once")
		}
		isBlank, err := checkField(name, field.Value)
		if err != nil {
			return nil, err
		}

		checked[name] = field.Value
		if isBlank {
			checked[name] = nil
			blank = append(blank, name)
		}
	}
	return blank, decodeFields(checked, v)
}

// checkField refuses a value that can't be decoded without loss, and reports whether it's a blank selector.
func checkField(name string, value json.RawMessage) (isBlank bool, _ error) {
	if !jsontext.Value(value).IsValid() {
		return false, badField(name, jsonbody.ErrNotUnicode.Error()+", or repeats a key")
	}

	isName := slices.Contains(nameFields, name)
	if !isName && !slices.Contains(otherSelectors, name) {
		return false, nil
	}

	text, err := jsonbody.Text(value)
	switch {
	case errors.Is(err, jsonbody.ErrNotText): // decoding checks the type
		return name == "connection" && string(value) == "0", nil
	case session.IsBlank(text):
		return true, nil
	case isName:
		return false, checkName(name, text)
	}
	return false, nil
}

// decodeFields refuses unknown fields, because ignoring a misspelled selector would terminate more sessions.
func decodeFields(fields map[string]any, v any) error {
	body, err := json.Marshal(fields)
	if err != nil {
		return unreadable(err)
	}

	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	err = decoder.Decode(v)
	if err != nil {
		return unreadable(err)
	}
	return nil
}

// refuseBlank returns an error for a request with blank selectors, unless another field says exactly what it's about.
// A blank selector usually comes from an unset variable, and ignoring it would select everyone whom the other selectors
// match. Generated clients, however, send null for every field that they don't use.
func refuseBlank(blank []string, isSpecific bool) error {
	if len(blank) == 0 || isSpecific {
		return nil
	}
	return badRequest(blank[0]+" is null or blank, so the request could select more than you meant",
		"set the field, or omit it")
}

// withCheckedURL returns a handler that refuses a bad selector in the path or the query.
func withCheckedURL(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		err := cmp.Or(checkName("id", r.PathValue("id")), checkQuery(r.URL.RawQuery))
		if err != nil {
			writeError(w, err)
			return
		}
		next(w, r)
	}
}

// checkQuery refuses a query in which a selector would get lost. An empty parameter counts as absent, since only
// requests that change nothing have parameters.
func checkQuery(raw string) error {
	query, err := url.ParseQuery(raw)
	if err != nil {
		return badRequest("the query isn't URL-encoded: "+err.Error(), "")
	}

	for _, name := range nameFields {
		if len(query[name]) > 1 {
			return badField(name, "is given more than once")
		}
		err := checkName(name, query.Get(name))
		if err != nil {
			return err
		}
	}
	return nil
}

// checkName refuses a text that can't be a name. Line breaks around it are left over from the caller's script.
func checkName(field, text string) error {
	hasControls := !session.IsBlank(text) && strings.ContainsFunc(session.TrimName(text), unicode.IsControl)

	switch {
	case len(text) > maxName:
		return badField(field, fmt.Sprintf("is longer than %d bytes", maxName))
	case !utf8.ValidString(text):
		return badField(field, "isn't valid UTF-8")
	case hasControls:
		return badField(field, "contains control characters")
	}
	return nil
}

// parseSwitch reads the text of a query parameter that is true or false. An empty one is false.
func parseSwitch(name, text string) (bool, error) {
	if text == "" {
		return false, nil
	}

	on, err := strconv.ParseBool(text)
	if err != nil {
		return false, badField(name, "must be true or false")
	}
	return on, nil
}

func badField(name, problem string) error {
	return badRequest(listing.Shorten(name, maxName)+" "+problem, "")
}

func unreadable(err error) error { return badRequest(fmt.Sprintf("read request: %v", err), "") }
