// SPDX-License-Identifier: Apache-2.0

package web

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestIgnoredExpectationCostsASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent, start := 0, time.Now()
		ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
			Got1xxResponse: func(status int, _ textproto.MIMEHeader) error {
				sent = status
				return nil
			}})
		r := httptest.NewRequestWithContext(ctx, http.MethodPut, "/", nil)
		r.Header.Set("Expect", "100-continue")
		askForConsent(r).await()
		if sent != http.StatusContinue || time.Since(start) != time.Second {
			t.Errorf("status %d after %v", sent, time.Since(start))
		}
	})
}

// Otherwise the server resets the stream, and curl 7.88 drops the refusal.
func TestRefusalWaitsForTheEndOfAnHTTP2Upload(t *testing.T) {
	u, answer := brokenUpload(t.Context())
	rest, w := strings.NewReader("rest"), httptest.NewRecorder()
	u.body, u.conn.state = rest, tls.ConnectionState{NegotiatedProtocol: "h2"}
	answer.StatusCode = http.StatusForbidden
	u.noteResponse(answer)
	u.finish(w)
	if !w.Flushed || rest.Len() > 0 {
		t.Errorf("flushed: %t; unread: %d", w.Flushed, rest.Len())
	}
}

func TestFailedWriteOfTheLastBytesIsALoss(t *testing.T) {
	u := &upload{status: http.StatusOK, sent: func() {}}
	u.complete.Store(true)
	u.wrote(syscall.EPIPE)
	if !u.abandoned() {
		t.Error("the success looks complete")
	}
}
