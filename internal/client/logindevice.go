// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Limits of the interval between two polls, whatever the agent says.
const (
	minPoll = 100 * time.Millisecond
	maxPoll = time.Minute
)

// LoginDevice is Login with a code that the user enters in a browser on any device (RFC 8628). It does not use OpenBrowser.
//
// An attacker who makes somebody enter a code gets the session of that user. So LoginDevice warns users to enter only their own codes.
func LoginDevice(ctx context.Context, cfg LoginConfig) (api.Session, error) {
	agent, key, err := cfg.begin(ctx)
	if err != nil {
		return api.Session{}, err
	}
	var started api.DeviceStarted
	req := api.DeviceRequest{Provider: cfg.Provider, BindAddress: cfg.BindAddress}
	if err := agent.do(ctx, http.MethodPost, api.PathLoginDevice, req, &started); err != nil {
		return api.Session{}, err
	}
	cfg.showCode(started)
	waiting, cancel := context.WithTimeout(ctx, started.ExpiresIn.Duration())
	defer cancel()
	sess, err := cfg.pollDevice(waiting, agent, started)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		err = &api.Error{Code: api.CodeLoginInvalid,
			Message: "the code wasn't entered in time", Hint: "run `curfew login --device` again"}
	}
	if err != nil {
		return api.Session{}, err
	}
	return sess, agent.keep(ctx, key, sess)
}

// showCode shows the code to the user.
func (cfg *LoginConfig) showCode(s api.DeviceStarted) {
	fmt.Fprintf(cfg.Progress, "To sign in to %s, open this URL in a browser on any device:\n\n    %s\n\nand enter the "+
		"code\n\n    %s\n\n",
		clean(s.Provider), clean(s.VerificationURI), clean(s.UserCode))
	if s.VerificationURIComplete != "" {
		fmt.Fprintf(cfg.Progress, "or open this URL and check that the code "+
			"matches:\n\n    %s\n\n", clean(s.VerificationURIComplete))
	}
	fmt.Fprintf(cfg.Progress, "Only enter this code if you just ran curfew login yourself. Otherwise, "+
		"you'd be signing someone else\nin as you. The code is valid for %s; press Ctrl-C to cancel.\n",
		s.ExpiresIn.Duration().Round(time.Second))
}

// pollDevice polls the agent until the sign-in has succeeded or failed, or ctx is done. It tries again if the agent does not answer.
func (cfg *LoginConfig) pollDevice(ctx context.Context, agent *Agent, started api.DeviceStarted) (api.Session, error) {
	interval, problem := started.Interval.Duration(), ""
	for {
		if !wait.For(ctx, min(max(interval, minPoll), maxPoll)) {
			return api.Session{}, ctx.Err()
		}
		var answer struct { // one of the two
			api.Session
			api.DevicePending
		}
		err := agent.do(ctx, http.MethodPost, api.PathDevicePoll, api.DevicePoll{Login: started.Login}, &answer)
		var e *api.Error
		switch {
		case errors.As(err, &e) && e.Code == api.CodeUnreachable:
			answer.Problem, interval = e.Message, min(2*interval, maxPoll)
		case err != nil:
			return api.Session{}, err
		case answer.State != "":
			return answer.Session, nil
		default:
			interval = answer.Interval.Duration()
		}
		if answer.Problem != problem {
			if problem = answer.Problem; problem != "" {
				fmt.Fprintf(cfg.Progress, "Still waiting: %s.\n", clean(problem))
			}
		}
	}
}
