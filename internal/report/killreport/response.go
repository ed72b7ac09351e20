// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Response is the HTTP body for an order whose verdict isn't over. It has the fields of both the error and the result,
// so that a program finds each of them in the usual place.
type Response struct {
	Error  *api.Error
	Result any // must encode as a JSON object
}

// NewResponse returns the response for a verdict that isn't over. Doubt is as in VerdictText.
func NewResponse(result any, verdict api.Verdict, doubt string) Response {
	var texts []string
	var hint string
	for _, p := range verdict.Failures() {
		texts = append(texts, p.Text)
		hint = cmp.Or(hint, p.Hint)
	}

	message := strings.ToLower(doubt) + ": " + strings.Join(texts, "; ")
	return Response{&api.Error{Code: api.CodeUnavailable, Message: message, Hint: hint, Verdict: &verdict}, result}
}

// Response returns the response for a kill whose verdict isn't over.
func (k Kill) Response() Response {
	verdict := k.Result.Judged(k.Request)
	r := NewResponse(k.Result, verdict, doubtOf(k.Request))

	switch {
	case verdict.MatchedNobody():
		text := k.nobody()
		r.Error.Code = api.CodeNotFound
		r.Error.Message = strings.ToLower(text[:1]) + text[1:]
		r.Error.Hint = k.spellingHint()
	case verdict.Has(api.ProblemNotLocked):
		r.Error.Code = api.CodeTooMany
	default:
		r.Error.Code = api.CodeNotOver
		r.Error.Kill = &k.Result
	}
	return r
}

// MarshalJSON implements json.Marshaler.
func (r Response) MarshalJSON() ([]byte, error) {
	fields := map[string]json.RawMessage{}
	for _, part := range []any{r.Result, r.Error} {
		text, err := json.Marshal(part)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(text, &fields); err != nil { // adds to the map
			return nil, err
		}
	}
	return json.Marshal(fields)
}
