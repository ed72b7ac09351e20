// SPDX-License-Identifier: Apache-2.0

//go:build linux

package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/service/protocols"
	"github.com/curfew-proxy/curfew/internal/session"
)

// loginsAtOnce stays below the unauthenticated connections from which sshd drops new ones.
const loginsAtOnce = 8

// longestTrials limits trials that keep making connections. One account takes about twenty round trips.
const longestTrials = 45 * time.Second

// doctor is the user in the certificates of checks.
var doctor = &session.Session{Identity: session.Identity{Subject: "doctor", Issuer: session.MethodControl}}

// checkAccounts logs in as each account, and checks the servers of databases, SSH and Kubernetes services.
func (d *Doctor) checkAccounts(ctx context.Context) []api.Check {
	ctx, cancel := context.WithTimeout(ctx, longestTrials)
	defer cancel()
	var services []config.Service
	for _, s := range d.Settings.Load().Services {
		services = append(services, d.sampleOf(s)...)
	}
	checks := make([][]api.Check, len(services))
	var all sync.WaitGroup
	for i, s := range services {
		check := d.checkAccountsOf
		if s.Protocol == config.ProtocolSSH {
			check = d.checkSSH
		} else if s.Kubernetes != nil {
			check = d.checkKubernetes
		}
		all.Go(func() {
			ctx, cancel := stall.WithTimeout(ctx, checkTimeout)
			defer cancel()
			checks[i] = append(d.checkTLS(ctx, &s), check(ctx, &s)...)
		})
	}
	all.Wait()
	return slices.Concat(checks...)
}

// checkAccountsOf begins with the first account that has a certificate, as proxy.Proxy.TryAccount asks.
func (d *Doctor) checkAccountsOf(ctx context.Context, s *config.Service) []api.Check {
	checks := make([]api.Check, len(s.Accounts))
	first := slices.IndexFunc(s.Accounts, func(a config.Account) bool { return a.PasswordFile == "" })
	if first >= 0 {
		checks[first] = d.checkAccount(ctx, s, s.Accounts[first])
	}
	var others errgroup.Group
	others.SetLimit(loginsAtOnce)
	for i, a := range s.Accounts {
		if i != first {
			others.Go(func() error {
				checks[i] = d.checkAccount(ctx, s, a)
				return nil
			})
		}
	}
	_ = others.Wait() // no function returns an error
	return withUnseen(s, checks)
}

// withUnseen adds to the checks of accounts what they cannot find.
func withUnseen(s *config.Service, checks []api.Check) []api.Check {
	if len(checks) > 0 {
		checks = append(checks, api.Check{Name: "other logins " + s.Name, OK: true, Untested: true,
			Detail: "not checked: " + unseen(s), Hint: "see docs/reference/protocols.md#what-doctor-cant-check"})
	}
	return checks
}

func unseen(s *config.Service) string {
	var ways []string
	withCertificate := len(s.CertificateAccounts())
	if withCertificate > 0 {
		ways = append(ways, protocols.Named(s.Protocol).UncheckedLogins)
	}
	if withCertificate < len(s.Accounts) {
		ways = append(ways, "who else knows an account's password")
	}
	return strings.Join(ways, "; ")
}

func (d *Doctor) checkAccount(ctx context.Context, s *config.Service, a config.Account) api.Check {
	var remedy string
	var err error
	if s.Protocol == config.ProtocolSSH {
		remedy, err = d.trySSH(ctx, s, a.Name, doctor)
	} else {
		remedy, err = d.Relay.TryAccount(ctx, s.Name, a.Name, doctor)
	}

	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("timed out waiting for a response: %w", err)
	}
	return judgeLogin(s, a, remedy, err)
}

func accountCheck(s *config.Service, a config.Account) string {
	return "account " + s.Name + "/" + a.Name
}

// judgeLogin turns the results of Config.TryAccount into a check.
func judgeLogin(s *config.Service, a config.Account, remedy string, err error) api.Check {
	c := api.Check{Name: accountCheck(s, a)}
	refusal, _ := errors.AsType[*session.Refusal](err)
	hasNoProof := refusal != nil && refusal.Reason == session.ReasonUpstreamLogin && refusal.Err != nil

	switch op, _ := errors.AsType[*net.OpError](err); {
	case hasNoProof && a.PasswordFile != "": // the server was not asked
		c.Detail = refusal.Err.Error()
		c.Hint = "fix " + a.PasswordFile + "; to see what's wrong with it, run: curfew status"
	case op != nil && op.Op == "dial":
		c.Detail, c.Hint = err.Error(), api.HintUpstream
	case errors.As(err, new(*tls.CertificateVerificationError)):
		c.Detail = err.Error()
		c.Hint = "see docs/guides/databases.md#verify-encryption"
	case err != nil && a.PasswordFile != "":
		c.Detail, c.Hint = err.Error(), cmp.Or(remedy, "check "+a.PasswordFile+" and the account on the server")
	case err != nil:
		remedy = cmp.Or(remedy, "check the account, settings, and clock on the server")
		c.Detail, c.Hint = err.Error(), remedy+"; see: curfew authority show "+s.Name
	case a.PasswordFile != "":
		c.OK, c.Detail = true, "logs in with a password"
	default:
		c.OK, c.Detail = true, "logs in with a certificate"
	}
	if c.OK && remedy != "" {
		c.Hint = remedy
		if a.PasswordFile == "" {
			c.Hint += "; see: curfew authority show " + s.Name
		}
	}
	return c
}
