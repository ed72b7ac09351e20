// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// LoginForService signs in as a service requires, for example with a second factor. The new session replaces the present one, and
// connections go on. Without a session, the user first signs in normally, because only known users learn the requirements. If the
// present session meets them already, LoginForService returns it.
func LoginForService(ctx context.Context, cfg LoginConfig, service string) (api.Session, error) {
	sess, err := Status(ctx, cfg.Agent)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeUnreachable {
		return api.Session{}, err
	}
	if err != nil || sess.Ended != nil {
		if sess, err = Login(ctx, cfg); err != nil {
			return api.Session{}, err
		}
	}
	signedIn, err := cfg.Agent.SignedIn()
	if err != nil {
		return api.Session{}, err
	}
	svc, err := signedIn.Service(ctx, service)
	if err != nil || svc.Missing == "" {
		return sess, err
	}
	fmt.Fprintf(cfg.Progress, "%s requires you to sign in again: %s.\n", clean(service), clean(svc.Missing))
	listed := cfg.Agent.Store.loadCluster().listedName(service, cfg.Agent.Named())
	cfg.extend, cfg.service = true, cmp.Or(listed, service)
	return Login(ctx, cfg)
}

// stepUp returns an error if a service requires another sign-in.
func stepUp(svc api.Service) error {
	if svc.Missing == "" {
		return nil
	}
	return &api.Error{Code: api.CodeStepUp, Message: fmt.Sprintf("%s requires you to sign "+
		"in again: %s", svc.Name, svc.Missing),
		Hint: "run `curfew login --service " + svc.Name + "`"}
}

// ExplainPolicy adds to the hint of a refusal what the user's last sign-in can have to do with it.
func (a *Agent) ExplainPolicy(refusal *api.Error) error {
	if s, err := a.Store.LoadSession(); err == nil && s.Identity.HasUnverifiedEmail() {
		refusal.Hint += "; " + session.ErrUnverifiedEmail.Error()
	}
	return refusal
}
