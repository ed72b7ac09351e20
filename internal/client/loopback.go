// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/page"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

const (
	loopbackPath = "/signed-in"
	// lastPageTimeout limits how long the browser may take to load the last page.
	lastPageTimeout = 2 * time.Second
)

// loopback is the listener to which the browser brings the one-time code (RFC 8252, section 7.3).
type loopback struct {
	state    string
	listener net.Listener
	server   *http.Server
	arrived  chan arrival // the first request with the right state
}

// arrival is a request of the browser. Its answer waits for the outcome.
type arrival struct {
	code    string
	err     error
	outcome chan error
}

func listenLoopback() (*loopback, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("listen for the browser: %w", err)
	}
	lb := &loopback{state: newState(), listener: l, arrived: make(chan arrival)}
	lb.server = &http.Server{Handler: lb, ReadTimeout: 10 * time.Second, MaxHeaderBytes: 16 << 10}
	return lb, nil
}

func (lb *loopback) url() string { return "http://" + lb.listener.Addr().String() + loopbackPath }

// wait serves until a browser has brought a code, and complete has used it.
func (lb *loopback) wait(ctx context.Context, complete func(code string) error) error {
	served := make(chan error, 1)
	go func() { served <- lb.server.Serve(lb.listener) }()
	var err error
	select {
	case a := <-lb.arrived:
		if err = a.err; err == nil {
			err = complete(a.code)
		}
		a.outcome <- err
	case <-ctx.Done():
		err = ctx.Err()
	case err = <-served:
		return fmt.Errorf("listen for the browser: %w", err)
	}
	lingering, cancel := context.WithTimeout(context.Background(), lastPageTimeout)
	defer cancel()
	_ = lb.server.Shutdown(lingering) // the browser may be gone
	<-served
	return err
}

func (lb *loopback) close() {
	_ = lb.server.Close() // all requests have been answered
	_ = lb.listener.Close()
}

// ServeHTTP implements http.Handler.
func (lb *loopback) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Connection", "close")
	// The check of Host stops pages of attackers whose name resolves to this address.
	if r.URL.Path != loopbackPath || r.Method != http.MethodGet || r.Host != lb.listener.Addr().String() {
		page.Write(w, http.StatusNotFound, "Page not found", "this address is only used for the sign-in in "+
			"progress on this computer", "")
		return
	}
	q := r.URL.Query()
	if subtle.ConstantTimeCompare([]byte(q.Get("state")), []byte(lb.state)) != 1 {
		page.Write(w, http.StatusBadRequest, "Not signed in", "this page doesn't belong to the sign-in in progress "+
			"on this computer", "run `curfew login` again")
		return
	}
	a := arrival{code: q.Get("code"), err: refusal(q), outcome: make(chan error, 1)}
	select {
	case lb.arrived <- a:
	case <-r.Context().Done():
		return
	case <-time.After(lastPageTimeout): // another request has come first
		page.Write(w, http.StatusConflict, "Not signed in", "this sign-in was already used", "run `curfew login` again")
		return
	}
	if err := <-a.outcome; err != nil {
		hint := ""
		if e := (*api.Error)(nil); errors.As(err, &e) {
			hint = e.Hint
		}
		page.Write(w, http.StatusForbidden, "Not signed in", err.Error(), hint)
		return
	}
	page.Write(w, http.StatusOK, "You are signed in", "you can close this page and return to your terminal", "")
}

// refusal returns the error in the query, if there is no code.
func refusal(q url.Values) error {
	if q.Get("code") != "" {
		return nil
	}
	what := clean(q.Get("error_description"))
	if what == "" {
		what = "the agent gave no reason"
	}
	hint := "run `curfew login` again; if that doesn't help, ask your administrator"
	if q.Get("error") == string(session.ReasonLocked) {
		hint = lockedHint
	}
	return &api.Error{Code: api.CodeProviderFailed, Message: what, Hint: hint}
}

// clean removes characters that could change the terminal, and limits the length.
func clean(s string) string { return display.Printable(s[:min(len(s), 512)], display.Remove) }
