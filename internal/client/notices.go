// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// sameMessage is the time after which the same message about a service is reported again.
const sameMessage = time.Minute

// notices tells the user of `curfew up` why connections end or are refused. Programs such as connection pools try again
// all the time, so it leaves out what the user knows already. It is safe for concurrent use.
type notices struct {
	store *Store
	user  Messenger

	mu          sync.Mutex
	recent      map[string]time.Time // the messages of the last minute
	ends        [2]sessionEnd        // the last ones told; a tunnel can learn of its end after the next sign-in
	unreachable map[string]bool      // the services of which the user knows that their agent does not answer
}

// sessionEnd names the end of a session.
type sessionEnd struct {
	id   session.ID
	code string
}

func newNotices(store *Store, user Messenger) *notices {
	return &notices{store: store, user: user, recent: map[string]time.Time{}, unreachable: map[string]bool{}}
}

// report takes the result of a connection. It notifies the user if an error has a known reason. Other errors only go to
// the log, for example if the service has closed the connection.
func (n *notices) report(service string, err error) {
	e, explained := errors.AsType[*api.Error](err)
	switch {
	case err == nil:
		n.setUnreachable(service, false)
	case errors.Is(err, errNoSocket): // such as a test whether the port is open
		n.logOnce(service, describe(err))
	case !explained:
		n.logOnce(service, err.Error())
	case n.isNews(service, e, err):
		n.user.Notify(noticeOf(service, e, err))
	}
}

// logOnce logs one message a minute for a service, because such messages differ in a port number.
func (n *notices) logOnce(service, message string) {
	if n.first(service) {
		n.user.Log(service + ": " + message)
	}
}

// notifyOnce tells the user a message that several ports can have at the same time.
func (n *notices) notifyOnce(message string) {
	if n.first(message) {
		n.user.Notify(message)
	}
}

// noticeOf names the service only if the error does not concern all of them.
func noticeOf(service string, e *api.Error, err error) string {
	if isSignedOut(e) || e.Code == api.CodeUnreachable || errors.Is(err, errNetworkChanged) {
		return describe(e)
	}
	return service + ": " + describe(e)
}

func isSignedOut(e *api.Error) bool {
	return e.Code == api.CodeSessionEnded || e.Code == api.CodeUnknownKey || e.Code == api.CodeNoCertificate
}

func (n *notices) isNews(service string, e *api.Error, err error) bool {
	switch {
	case isSignedOut(e):
		return n.firstAboutEnd(e, err)
	case e.Code == api.CodeUnreachable:
		return !n.setUnreachable(service, true) && n.first(e.Code)
	}
	return n.first(noticeOf(service, e, err))
}

// firstAboutEnd reports whether the user has not been told of the end of this session.
func (n *notices) firstAboutEnd(e *api.Error, err error) bool {
	end := sessionEnd{code: e.Code}
	if ended, ok := errors.AsType[*EndedError](err); ok {
		end.id = ended.id
	}
	if end.id == (session.ID{}) {
		last, _ := n.store.LoadSession() // empty before the first sign-in
		end.id = last.ID
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if end == n.ends[0] || end == n.ends[1] {
		return false
	}
	n.ends = [...]sessionEnd{end, n.ends[0]}
	return true
}

// setUnreachable notes whether the user knows that the agent of a service does not answer. It returns the former value.
func (n *notices) setUnreachable(service string, told bool) (was bool) {
	n.mu.Lock()
	defer n.mu.Unlock()

	was = n.unreachable[service]
	delete(n.unreachable, service)
	if told {
		n.unreachable[service] = true
	}
	return was
}

// agentIsBack lets the next outage be told.
func (n *notices) agentIsBack() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.unreachable)
}

// first reports whether a message did not come within the last minute.
func (n *notices) first(message string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()

	maps.DeleteFunc(n.recent, func(_ string, at time.Time) bool { return time.Since(at) >= sameMessage })
	_, repeated := n.recent[message]
	if !repeated {
		n.recent[message] = time.Now()
	}
	return !repeated
}

// describe returns the message of an error, with its hint.
func describe(err error) string {
	e, ok := errors.AsType[*api.Error](err)
	switch {
	case !ok:
		return err.Error()
	case e.Hint == "":
		return e.Message
	}
	return e.Message + "; " + e.Hint
}
