// SPDX-License-Identifier: Apache-2.0

package opa

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Maximum lengths of texts in an answer, in bytes.
const (
	maxReason   = jose.MaxText
	maxDecision = 128
)

// answer is the answer of an engine.
type answer struct {
	allow    bool
	reason   string          // why it does not allow the connection; may be empty
	decision string          // its ID in the engine's decision log; may be empty
	until    time.Time       // when the permission ends; zero: the engine names no end
	asked    session.Instant // when the request was sent
}

var (
	errUndefined = errors.New("the decision is undefined: the engine has no policy at this URL, or none of its rules apply")
	errShape     = errors.New(`expected the result to be true, false, or an object with "allow" and an optional "reason"`)
	errUntil     = errors.New(`expected "valid_until" to be an RFC 3339 time, such as "2030-01-31T18:00:00Z"`)
)

// parse reads the body of an answer. With an error, the answer can still have the ID of the decision.
func parse(body []byte) (answer, error) {
	all, err := jose.ParseClaims(body) // encoding/json would accept RESULT for result
	if err != nil {
		return answer{}, fmt.Errorf("not a strict JSON object: %w", err)
	}
	var a answer
	if id, err := all.Text("decision_id"); err == nil && len(id) <= maxDecision && jose.IsPrintable(id) {
		a.decision = id
	}
	result, ok := all["result"]
	if !ok {
		return a, errUndefined
	}
	if is, err := boolean(result); err == nil {
		a.allow = is
		return a, nil
	}
	object, err := jose.ParseClaims(result)
	if err != nil {
		return a, errShape
	}
	reason, err := object.Text("reason")
	if err != nil {
		return a, errShape
	}
	allow, err := boolean(object["allow"])
	if err != nil {
		return a, err
	}
	if allow && string(object["valid_until"]) == "null" { // as for a ticket that is not approved
		allow = false
		reason = `its "valid_until" is null`
	}
	if allow {
		if a.until, err = parseUntil(object["valid_until"]); err != nil {
			return a, err
		}
	}
	a.allow, a.reason = allow, printable(reason)
	return a, nil
}

// parseUntil reads the end of a permission. It returns the zero time if the answer has none.
func parseUntil(raw json.RawMessage) (until time.Time, err error) {
	if raw == nil {
		return time.Time{}, nil
	}
	if json.Unmarshal(raw, &until) != nil || until.IsZero() {
		return time.Time{}, errUntil
	}
	return until, nil
}

// boolean reads true or false. Unlike encoding/json, it refuses null.
func boolean(raw json.RawMessage) (bool, error) {
	switch string(raw) {
	case "true":
		return true, nil
	case "false":
		return false, nil
	}
	return false, errShape
}

// printable replaces characters that could change a terminal, and limits the length.
func printable(s string) string {
	s = display.Printable(s, ' ')
	if len(s) > maxReason {
		s = listing.Prefix(s, maxReason) + "…"
	}
	return s
}
