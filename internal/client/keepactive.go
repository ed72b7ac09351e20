// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/signal"
	"path/filepath"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// Limits of the pause between two requests. The longest one is the precision of the audit trail.
	minKeepActive = 250 * time.Millisecond
	maxKeepActive = time.Minute
	// keepActiveRetry is the longest pause after a failure.
	keepActiveRetry = 5 * time.Second
)

const keepActiveHint = "run long jobs with `curfew connect --keep-active SERVICE -- COMMAND`"

// keepActive keeps the session from ending as idle, until stop is called. It returns an error if the first request fails.
func (t *Tunnel) keepActive(ctx context.Context, program string) (stop func(), err error) {
	starting, started := signal.NotifyContext(ctx, passedOn...) // there is no command yet that could get a signal
	defer started()
	first, err := t.reportActivity(starting, program)
	if err != nil {
		return nil, t.agent.explain(starting, err)
	}
	if limit := first.ServiceIdleTimeout.Duration(); limit > 0 {
		t.tell(fmt.Sprintf("%s closes connections that are idle for %v, even with --keep-active", t.service, limit))
	}

	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { repeatActivity(ctx, t, program, first.IdleTimeout.Duration()) })
	return func() {
		cancel()
		running.Wait()
	}, nil
}

// reportActivity sends one request. It uses a new connection, because the last node or network may be gone.
func (t *Tunnel) reportActivity(ctx context.Context, program string) (answer api.KeptActive, err error) {
	node := t.agent.via(t.agent.toService(t.service))
	defer node.http.CloseIdleConnections()

	req := api.KeepActiveRequest{Service: t.service, Program: filepath.Base(program)}
	err = node.do(ctx, http.MethodPost, api.PathKeepActive, req, &answer)
	return answer, err
}

// activityTarget is implemented by Tunnel.
type activityTarget interface {
	reportActivity(ctx context.Context, program string) (api.KeptActive, error)
	tell(message string)
}

// repeatActivity keeps a session active. It returns when ctx is done or the session has ended. It continues after a
// refusal, which a reload can lift.
func repeatActivity(ctx context.Context, to activityTarget, program string, idleTimeout time.Duration) {
	trouble := outage{
		began: "your session is no longer being kept active and may time out",
		ended: "your session is being kept active again",
	}

	for wait.For(ctx, keepActivePause(idleTimeout, trouble.failures > 0)) {
		answer, err := to.reportActivity(ctx, program)
		if !trouble.note(ctx, err, to.tell) {
			return
		}
		if err == nil {
			idleTimeout = answer.IdleTimeout.Duration() // an extension can change it
		}
	}
}

// outage tells the user when a repeated request begins to fail, and when it works again.
type outage struct {
	began, ended string // the messages
	failures     int    // in a row
}

// note takes the result of a request, and reports whether further ones make sense.
func (o *outage) note(ctx context.Context, err error, tell func(string)) (goOn bool) {
	const tolerated = 1 // failures in a row without a message, as at a restart of the agent

	refusal, _ := errors.AsType[*api.Error](err)
	sessionEnded := refusal != nil && refusal.Code == api.CodeSessionEnded
	switch {
	case ctx.Err() != nil, sessionEnded: // the tunnel explains the end
		return false
	case err != nil:
		if o.failures == tolerated {
			tell(o.began + ": " + describe(err))
		}
		o.failures++
	default:
		if o.failures > tolerated {
			tell(o.ended)
		}
		o.failures = 0
	}
	return true
}

// keepActivePause leaves time for several attempts within the idle timeout, which is zero if there is none.
func keepActivePause(idleTimeout time.Duration, failed bool) time.Duration {
	pause := maxKeepActive
	if failed {
		pause = keepActiveRetry
	}
	if idleTimeout > 0 {
		pause = min(pause, idleTimeout/5)
	}
	return max(pause, minKeepActive)
}
