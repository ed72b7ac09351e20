// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"
)

// statusError is the error for an answer with an unexpected status.
type statusError struct {
	status     int
	retryAfter time.Duration // from the header Retry-After, or 0
}

func (e *statusError) Error() string {
	return fmt.Sprintf("the transmitter responded with status %d", e.status)
}

// send sends a request with the agent's credentials, and with JSON if body is not nil. It returns the answer if its status is one
// of want, and otherwise a *statusError. Errors do not quote the answer.
func (r *receiver) send(ctx context.Context, client *http.Client, method, url string, body []byte, want ...int) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/json")
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Content-Language", "en") // of descriptions of errors
	}
	refused, err := r.access.authorize(req)
	if err != nil {
		return nil, err
	}
	status, header, answer, err := roundTrip(client, req)
	switch {
	case err != nil:
		return nil, err
	case slices.Contains(want, status):
		return answer, nil
	case status == http.StatusUnauthorized:
		refused()
	}
	seconds, _ := strconv.Atoi(header.Get("Retry-After")) // 0 if it is missing, or a date
	return nil, &statusError{status, time.Duration(max(0, seconds)) * time.Second}
}

// roundTrip sends a request, and reads the whole answer. The client limits its size.
func roundTrip(client *http.Client, r *http.Request) (status int, header http.Header, body []byte, err error) {
	resp, err := client.Do(r)
	if err != nil {
		return 0, nil, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	return resp.StatusCode, resp.Header, body, err
}
