// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/session"
)

func badRequest(message, hint string) *api.Error {
	return &api.Error{Code: api.CodeBadRequest, Message: message, Hint: hint}
}

// handler serves a request. It returns the JSON of the answer.
type handler func(*http.Request) (answer any, err error)

// answer returns an http.Handler that writes the result of serve. A request that changes something is completed, also if the caller
// hangs up.
func answer(serve handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxBody)
		if r.Method == http.MethodPost {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), actTimeout)
			defer cancel()
			r = r.WithContext(ctx)
		}
		result, err := serve(r)
		if err != nil {
			writeError(w, err)
			return
		}
		if p, ok := result.(part); ok {
			w.Header().Set(api.HeaderTotal, strconv.Itoa(p.total))
			result = p.items
		}
		status := http.StatusOK
		if failed, ok := result.(killreport.Response); ok {
			status = statusOf[failed.Error.Code]
		}
		write(w, status, result)
	}
}

// judged returns the response for the result of an order: the result itself only if its verdict is over.
func judged(result any, verdict *api.Verdict, doubt string) any {
	if verdict == nil || verdict.Over {
		return result
	}
	return killreport.NewResponse(result, *verdict, doubt)
}

// readJSON reads exactly one JSON value. It refuses unknown fields: to ignore a misspelt selector would end more sessions.
func readJSON(r *http.Request, v any) error {
	dec := json.NewDecoder(r.Body)
	dec.DisallowUnknownFields()
	if err := dec.Decode(v); err != nil {
		return badRequest(fmt.Sprintf("read request: %v", err), "")
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return badRequest("read request: more than one JSON value", "")
	}
	return nil
}

func orEmpty[T any](list []T) []T {
	if list == nil {
		return []T{} // "[]", not "null"
	}
	return list
}

func write(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v) // the caller may be gone
}

// writeError writes an error as JSON. See Actor for errors that are not an *api.Error.
func writeError(w http.ResponseWriter, err error) {
	var e *api.Error
	switch {
	case errors.As(err, &e):
	case errors.Is(err, session.ErrNotFound):
		e = &api.Error{Code: api.CodeNotFound, Message: err.Error()}
	case errors.Is(err, session.ErrTooMany):
		e = &api.Error{Code: api.CodeTooMany, Message: err.Error(), Hint: "see sessions.max in the configuration"}
	case errors.Is(err, context.DeadlineExceeded):
		e = &api.Error{Code: api.CodeUnavailable, Message: err.Error()}
	default:
		e = &api.Error{Code: api.CodeInternal, Message: err.Error(), Hint: "see the agent's log for details"}
	}
	write(w, cmp.Or(statusOf[e.Code], http.StatusInternalServerError), e)
}

var statusOf = map[string]int{
	api.CodeBadRequest:      http.StatusBadRequest,
	api.CodeUnauthenticated: http.StatusUnauthorized,
	api.CodeForbidden:       http.StatusForbidden,
	api.CodeNotFound:        http.StatusNotFound,
	api.CodeTooMany:         http.StatusTooManyRequests,
	api.CodeUnavailable:     http.StatusServiceUnavailable,
	api.CodeNotOver:         http.StatusInternalServerError,
	api.CodeUnreachable:     http.StatusBadGateway,
	api.CodeInternal:        http.StatusInternalServerError,
}
