// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync"
	"time"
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
