// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Extend renews the present session: the user signs in again, with the same key and at the same provider. The new session replaces the
// present one, and connections go on. It returns an *EndedError if the present session has ended. With device, it signs in as LoginDevice
// does.
func Extend(ctx context.Context, cfg LoginConfig, device bool) (api.Session, error) {
	sess, err := Status(ctx, cfg.Agent)
	if err != nil {
		return api.Session{}, err
	}
	if sess.Ended != nil {
		return api.Session{}, Ended(sess)
	}
	signedIn, err := cfg.Agent.SignedIn()
	if err != nil {
		return api.Session{}, err
	}
	services, err := signedIn.Services(ctx)
	if err != nil {
		return api.Session{}, err
	}
	cfg.Provider = cmp.Or(signedIn.providerOf(ctx, sess.Identity.Issuer), cfg.Provider)
	cfg.extend, cfg.service = true, demanding(services)
	if device {
		return LoginDevice(ctx, cfg)
	}
	return Login(ctx, cfg)
}

// demanding returns a service that the session may use only because the user was authenticated in a special way, or "". The new session
// must have the same, or the agent cuts the connections to that service.
func demanding(services []api.Service) string {
	for _, s := range services {
		if r := s.Require; r != nil && s.Missing == "" && len(r.ACR)+len(r.AMR) > 0 {
			return s.Name
		}
	}
	return ""
}
