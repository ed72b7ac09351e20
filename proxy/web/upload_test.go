// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/iotest"
)

// These tests put events into orders that a real client meets too rarely for a test.

// brokenUpload returns an upload whose next read fails, and the success with which the application answers it.
func brokenUpload(ctx context.Context) (*upload, *http.Response) {
	socket, _ := net.Pipe()
	u := &upload{body: iotest.ErrReader(io.ErrUnexpectedEOF), conn: &conn{}}
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", u.body)
	u.sendOver(r, &trimmingConn{Conn: socket}, &meter{})
	return u, &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Length": {"2"}}}
}

// net/http ends the context of a request before the failed read returns.
func TestSuccessIsAbortedIfTheRequestEndsBeforeItsBody(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	u, success := brokenUpload(ctx)
	u.noteResponse(success)
	cancel()
	defer func() {
		if got := recover(); got != http.ErrAbortHandler {
			t.Errorf("the response ended with %v, want an abort", got)
		}
	}()
	u.finish(httptest.NewRecorder())
}

func TestSuccessHasNoLengthIfTheUploadWasCut(t *testing.T) {
	for _, by := range []string{"the client", "policy"} {
		u, success := brokenUpload(t.Context())
		u.ended.Store(by == "policy")
		if _, err := io.ReadAll(u); err == nil {
			t.Fatalf("cut by %s: the body was read", by)
		}
		_ = u.Close()
		u.noteResponse(success)
		if length := success.Header.Get("Content-Length"); length != "" {
			t.Errorf("cut by %s: the client would take %s bytes for a complete success", by, length)
		}
	}
}
