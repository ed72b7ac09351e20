// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// consentTimeout is how long a body waits for an application that ignores "Expect: 100-continue". curl waits as long.
const consentTimeout = time.Second

// consent holds a body back until the client has been sent status 100. net/http can do that, too, but it never sends the
// body if the application begins with its final answer.
type consent struct {
	interim func(int, textproto.MIMEHeader) error // writes to the client, unless the final answer has come
	once    sync.Once
	given   chan struct{}
}

// askForConsent returns nil if a request of the reverse proxy expects nothing.
func askForConsent(r *http.Request) *consent {
	if r.Header["Expect"] == nil || !r.ProtoAtLeast(1, 1) {
		return nil
	}
	r.Header["expect"] = r.Header["Expect"] // net/http does not see this spelling
	delete(r.Header, "Expect")
	trace := httptrace.ContextClientTrace(r.Context())
	c := &consent{interim: trace.Got1xxResponse, given: make(chan struct{})}
	trace.Got1xxResponse = func(status int, h textproto.MIMEHeader) error {
		if status != http.StatusContinue {
			return c.interim(status, h)
		}
		c.give()
		return nil
	}
	return c
}

// give asks the client for the body. It is safe for concurrent use.
func (c *consent) give() {
	c.once.Do(func() {
		_ = c.interim(http.StatusContinue, nil) // returns nil
		close(c.given)
	})
}

// pending reports whether the body is held back. C may be nil.
func (c *consent) pending() bool {
	if c == nil {
		return false
	}
	select {
	case <-c.given:
		return false
	default:
		return true
	}
}

// await returns when the body may be read. C may be nil.
func (c *consent) await() {
	if !c.pending() {
		return
	}
	select {
	case <-c.given:
	case <-time.After(consentTimeout):
		c.give()
	}
}

func expectsOverHTTP1(r *http.Request) bool { return r.ProtoMajor == 1 && r.Header["Expect"] != nil }

// interruptPause ends a read that keeps a refusal from the client. After "Expect: 100-continue", the HTTP/1.1 server
// writes no header while a read of the body waits. The body is lost with that read, so a success has to wait instead.
func (u *upload) interruptPause() {
	before := u.conn.writes.Load()
	time.AfterFunc(stopTimeout, func() {
		if u.reading.Load() && u.conn.writes.Load() == before {
			u.paused.Store(true)
			_ = u.conn.SetReadDeadline(time.Now()) // fails on a closed connection only
		}
	})
}

// outlastInterruption returns a context that leaves the refusal time to pass after interruptPause. The server cancels
// the request's own context when a read fails.
func (u *upload) outlastInterruption(request context.Context) (context.Context, context.CancelFunc) {
	u.served = request
	ctx, cancel := context.WithCancel(context.WithoutCancel(request))
	context.AfterFunc(request, func() {
		if u.paused.Load() {
			wait.For(ctx, lingerTimeout)
		}
		cancel()
	})
	return ctx, cancel
}

// isAbandoned reports whether the client has left. The context from outlastInterruption learns that a moment later.
func (u *upload) isAbandoned() bool {
	return u.served != nil && u.served.Err() != nil && !u.paused.Load()
}
