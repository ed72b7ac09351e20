// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/outage"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// maxRetryAfter limits how long a provider can ask the agent to wait.
const maxRetryAfter = time.Hour

var errNoAccessToken = errors.New("the provider's response is missing access_token")

// errorCode is the error code in a provider's answer (RFC 6749, section 5.2).
type errorCode string

func (e errorCode) Error() string { return string(e) }

// answerError is a provider's answer with an error. Its text leaves out the description, which can hold anything and
// must not get into logs.
type answerError struct {
	status      int
	code        errorCode
	description string
	inJSON      bool
	retryAfter  time.Duration
}

func (e *answerError) Error() string {
	return fmt.Sprintf("the provider responded with %d: %s", e.status, cmp.Or(e.code, "no error code"))
}

func (e *answerError) Unwrap() []error { return []error{e.code, outage.Status(e.status)} }

// outage reports whether the status says that the provider cannot answer now.
func (e *answerError) outage() bool { return outage.Is(e) }

// errorWithStatusOK returns the error for a code in an answer with status 200, or nil without one.
func errorWithStatusOK(code string) error {
	if code == "" {
		return nil
	}
	return &answerError{status: http.StatusOK, code: errorCode(jose.Printable(code)), inJSON: true}
}

// errorIn returns the error in an answer, or nil if its status means success.
func errorIn(resp *http.Response, body []byte) error {
	if resp.StatusCode/100 == 2 {
		return nil
	}
	var answer struct {
		Code        string `json:"error"`
		Description string `json:"error_description"`
	}
	inJSON := json.Unmarshal(body, &answer) == nil
	e := &answerError{status: resp.StatusCode, code: errorCode(jose.Printable(answer.Code)),
		description: jose.Printable(answer.Description), inJSON: inJSON}
	if e.outage() {
		e.retryAfter = retryAfter(resp.Header)
	}
	return e
}

// retryAfter reads the header Retry-After: seconds or a date (RFC 9110, section 10.2.3).
func retryAfter(h http.Header) time.Duration {
	value := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 63); err == nil {
		return duration(float64(seconds), maxRetryAfter)
	}
	until, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(h.Get("Date")) // by the provider's clock
	if err != nil {
		now = time.Now()
	}
	return duration(until.Sub(now).Seconds(), maxRetryAfter)
}

// do makes a request, and returns the body of the answer. An answer with an error is an *answerError.
func (s *state) do(req *http.Request) (*http.Response, []byte, error) {
	req.Header.Set("Accept", "application/json")
	resp, err := s.client.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, nil, err
	}
	return resp, body, errorIn(resp, body)
}

// post sends a form with the client's credentials to an endpoint of the provider. It stores the JSON object in the
// answer in result, unless that is nil.
func (s *state) post(ctx context.Context, endpoint string, form url.Values, result any) error {
	header, form := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}, maps.Clone(form)
	if err := s.authenticate(endpoint, header, form); err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	req.Header = header
	resp, body, err := s.do(req)
	defer clear(body)
	if err == nil && result != nil && json.Unmarshal(body, result) != nil {
		return fmt.Errorf("the provider responded with %d and a body that isn't JSON", resp.StatusCode)
	}
	return err
}

// requestTokens sends a form to the token endpoint. The scopes are empty unless the response lists them.
func (s *state) requestTokens(ctx context.Context, form url.Values) (_ Tokens, scopes []string, _ error) {
	var a struct {
		Access  string `json:"access_token"`
		Refresh string `json:"refresh_token"`
		IDToken string `json:"id_token"`
		Error   string `json:"error"`

		Scope json.RawMessage `json:"scope"`
	}
	err := s.post(ctx, s.document.Token, form, &a)
	if err = cmp.Or(err, errorWithStatusOK(a.Error)); err != nil {
		return Tokens{}, nil, err
	}
	tokens := Tokens{Refresh: []byte(a.Refresh), Access: []byte(a.Access), IDToken: []byte(a.IDToken)}
	return tokens, parseScopes(a.Scope), nil
}
