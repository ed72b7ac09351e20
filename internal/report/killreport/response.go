// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"cmp"
	"encoding/json"
	"slices"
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
	if k.Missed() {
		r.Error.Code = api.CodeNotFound
		if near := k.Result.Near; len(near) > 0 {
			r.Error.Hint = "did you mean: " + strings.Join(near, ", ")
		}
		return r
	}

	// The commands of 324844d4 read a large result only from this field and with this code's status. They exit with 0
	// for a verdict with MayGoOn, so their copy has it as problems.
	kill := k.Result
	kill.Verdict = &api.Verdict{Problems: slices.Concat(verdict.Failures(), verdict.Warnings())}
	r.Error.Code = api.CodeNotOver
	r.Error.Kill = &kill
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
