// SPDX-License-Identifier: Apache-2.0

package stall

import (
	"context"
	"io"
	"net/http/httptrace"
	"time"
)

// longestRequest also ends requests that keep moving.
const longestRequest = 10 * time.Minute

// WithHTTPTimeout is WithTimeout for an HTTP client. Progress is a connection, a handshake, the start of an answer, or
// data from Body. It is not for servers that the client does not trust.
func WithHTTPTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	limited, release := context.WithTimeout(parent, longestRequest)
	ctx, cancel := WithTimeout(limited, timeout)

	trace := &httptrace.ClientTrace{
		ConnectDone: func(_, _ string, err error) {
			if err == nil {
				Step(ctx)
			}
		},
		GotConn:              func(httptrace.GotConnInfo) { Step(ctx) },
		GotFirstResponseByte: func() { Step(ctx) },
	}
	return httptrace.WithClientTrace(ctx, trace), func() {
		cancel()
		release()
	}
}

// Body is Watch for the body of an answer. Ctx is that of the request.
func Body(ctx context.Context, answer io.ReadCloser) io.ReadCloser {
	return &body{ReadCloser: answer, watch: watchOf(ctx)}
}

type body struct {
	io.ReadCloser
	watch *watch
	// err ends all further reads. Package http names a timeout only once, and package json ignores an error that
	// comes with data.
	err error
}

func (b *body) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}

	n, err := b.ReadCloser.Read(p[:min(len(p), piece)]) // a chunked body can wait until p is full
	b.watch.moved(n)
	b.err = err
	return n, err
}
