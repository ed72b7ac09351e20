// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/quota"
)

// formLimits limits the answers of SAML providers that are read at the same time. Anybody can post one, and each can take a megabyte of memory.
// An office whose users sign in at the same time has one address.
var formLimits = quota.Limits{Total: 128, PerSource: 32, Grace: time.Second}

// LimitForms returns a handler that limits the forms that next gets from strangers. All other requests pass. If there are too many, the source
// with the most loses its oldest one. The refusal of a form takes refusalTime.
func LimitForms(next http.Handler) http.Handler { return limitForms(next, formLimits) }

func limitForms(next http.Handler, limits quota.Limits) http.Handler {
	slots := quota.NewSlots[*formReader](limits, nil)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && strings.HasPrefix(r.URL.Path, pathCallback+"/") {
			reader := &formReader{request: http.NewResponseController(w)}
			defer reader.finish()
			slot, evicted := slots.Acquire(sourceOf(r).Addr(), reader)
			if slot == nil {
				w.Header().Set("Connection", "close")
				w.Header().Set("Retry-After", "1")
				http.Error(w, "too many simultaneous sign-ins: go back and try again", http.StatusServiceUnavailable)
				return
			}
			defer slot.Release()
			if evicted != nil {
				evicted.Holder.interrupt()
			}
			body := &timedBody{ReadCloser: r.Body, read: time.Now()}
			w, r.Body = evenRefusal{w, body}, body
		}
		next.ServeHTTP(w, r)
	})
}

// formReader is a request whose form is being read. After its handler has returned, a deadline would hit the next
// request of an HTTP/1.1 connection, and panic in HTTP/2.
type formReader struct {
	mu      sync.Mutex
	request *http.ResponseController // nil after finish
}

func (f *formReader) interrupt() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.request != nil {
		_ = f.request.SetReadDeadline(time.Unix(1, 0)) // fails on a closed connection only
	}
}

func (f *formReader) finish() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.request = nil
}

// refusalTime is the time from the last byte of a form to its refusal: far more than the check takes. The true time
// would tell the sender something about the plaintext of an encrypted assertion.
const refusalTime = time.Second

// timedBody notes when a body was last read, so that a slow sender cannot use up refusalTime.
type timedBody struct {
	io.ReadCloser
	read time.Time
}

func (b *timedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.read = time.Now()
	return n, err
}

// evenRefusal holds back a redirect with an error until refusalTime is over. It does so on the node that has the
// sender's connection: on the node that checks a forwarded form, it would take places that revocations need.
type evenRefusal struct {
	http.ResponseWriter
	body *timedBody
}

func (w evenRefusal) WriteHeader(status int) {
	if to, err := url.Parse(w.Header().Get("Location")); err == nil && to.Query().Has("error") {
		time.Sleep(time.Until(w.body.read.Add(refusalTime))) // without the request's context, which the sender can cancel
	}
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap is for http.ResponseController.
func (w evenRefusal) Unwrap() http.ResponseWriter { return w.ResponseWriter }
