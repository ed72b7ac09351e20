// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

const (
	tokenPoll  = 2 * time.Second // between two reads of the token
	renewFirst = time.Second     // after a failure; doubles with each
	renewMax   = time.Minute
	renewGain  = time.Second // a new session must last longer by this time, or it is useless
)

// machineLogin is implemented by TokenLogin.
type machineLogin interface {
	readToken() (string, error)
	signIn(ctx context.Context, token string) (api.Session, error)
}

// renewal keeps a machine signed in. It signs in again when the token has changed, or when the session nears its end.
type renewal struct {
	login  machineLogin
	report func(api.Session, error)

	used     string    // the token of the present session
	ends     time.Time // when the present session ends
	due      time.Time // when to sign in with the same token again; zero: never
	backoff  time.Duration
	reported string // the last error, which is reported only once
}

// run renews until ctx is done.
func (r *renewal) run(ctx context.Context, token string, sess api.Session) {
	r.schedule(token, sess)
	poll := time.NewTicker(tokenPoll)
	defer poll.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-poll.C:
			r.check(ctx)
		}
	}
}

// check signs in again if the token has changed, or if it is time.
func (r *renewal) check(ctx context.Context) {
	token, err := r.login.readToken()
	if err != nil {
		r.reportError(err)
		return
	}
	if token == r.used && (r.due.IsZero() || time.Now().Before(r.due)) {
		r.warn()
		return
	}
	sess, err := r.login.signIn(ctx, token)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		r.failed(token, err)
	default:
		r.schedule(token, sess)
		r.report(sess, nil)
	}
}

// schedule sets when to renew a new session.
func (r *renewal) schedule(token string, sess api.Session) {
	now := time.Now()
	ends := now.Add(sess.Left.Duration())
	gained := token != r.used || ends.Sub(r.ends) > renewGain
	r.used, r.ends, r.due, r.backoff, r.reported = token, ends, time.Time{}, 0, ""
	if gained {
		r.due = now.Add(sess.Left.Duration() * 2 / 3)
	}
}

// failed schedules another attempt, also after a refusal: the agent's configuration can change, and the issuer's keys can become
// available.
func (r *renewal) failed(token string, err error) {
	r.backoff = min(max(2*r.backoff, renewFirst), renewMax)
	r.used = token
	r.due = time.Now().Add(r.backoff + rand.N(r.backoff/4))
	r.reportError(err)
}

// warn reports that the session has ended with its token.
func (r *renewal) warn() {
	if r.due.IsZero() && !time.Now().Before(r.ends) {
		r.reportError(&api.Error{Code: api.CodeSessionEnded,
			Message: "the session expired with its token, and no new token is available yet",
			Hint:    "replace the token before it expires"})
	}
}

// reportError reports an error, but not the same one twice in a row.
func (r *renewal) reportError(err error) {
	if text := fmt.Sprint(err); text != r.reported {
		r.reported = text
		r.report(api.Session{}, err)
	}
}
