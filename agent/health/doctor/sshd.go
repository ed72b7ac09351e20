// SPDX-License-Identifier: Apache-2.0

//go:build linux

package doctor

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/service/sshpenalty"
)

// errCertificateRefused is in the error of trySSH after a failed login.
var errCertificateRefused = errors.New("the server refused the certificate")

const (
	// maxGreeting limits what is read of a server, which can send other lines before its version.
	maxGreeting = 8 << 10
	// maxFailedLogins stays below the number after which sshd blocks an address by default.
	maxFailedLogins = 2
)

// checkSSH checks the server of an SSH service, and its accounts. To try the penalties would lock all users out, so it
// goes by the server's version.
func (d *Doctor) checkSSH(ctx context.Context, s *config.Service) []api.Check {
	c := api.Check{Name: sshpenalty.CheckName + s.Name, OK: true}
	greeting, err := d.readGreeting(ctx, s.Name)

	switch {
	case errors.Is(err, sshpenalty.ErrTurnedAway): // each login would fail for that reason
		c.OK = false
		c.Detail = err.Error()
		c.Hint = "check its PerSourcePenaltyExemptList and MaxStartups; see " + sshpenalty.Guide
		return append([]api.Check{c}, d.checkAccountsWithCare(ctx, s, true)...)
	case err != nil:
		c.Untested = true
		c.Detail = "not checked: " + err.Error()
	case sshpenalty.HasPenalties(greeting):
		c.Untested = true
		c.Detail = "not checked: whether one user's failed logins can lock everyone out"
		c.Hint = "sshd's PerSourcePenaltyExemptList must include Curfew's address; see " + sshpenalty.Guide
		return append([]api.Check{c}, d.checkAccountsWithCare(ctx, s, false)...)
	default:
		c.Detail = fmt.Sprintf("%.60q is not OpenSSH 9.8 or later", greeting)
	}
	return append([]api.Check{c}, d.checkAccountsOf(ctx, s)...)
}

// readGreeting returns the line with the server's version. It leaves time for the logins.
func (d *Doctor) readGreeting(ctx context.Context, service string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout/3)
	defer cancel()
	conn, err := d.Relay.DialUpstream(ctx, service)
	if err != nil {
		return "", err
	}
	defer conn.Close()

	lines := bufio.NewScanner(io.LimitReader(conn, maxGreeting))
	for lines.Scan() {
		if sshpenalty.IsRefusal(lines.Bytes()) {
			return "", sshpenalty.ErrTurnedAway
		}
		if strings.HasPrefix(lines.Text(), "SSH-") {
			return lines.Text(), nil
		}
	}
	return "", fmt.Errorf("the server sent no greeting: %w", cmp.Or(ctx.Err(), lines.Err(), io.EOF))
}

// checkAccountsWithCare is checkAccountsOf for a server with penalties. It begins no login after a refusal.
func (d *Doctor) checkAccountsWithCare(ctx context.Context, s *config.Service, hasRefused bool) []api.Check {
	var refused atomic.Bool
	refused.Store(hasRefused)

	checks := make([]api.Check, len(s.Accounts))
	var logins errgroup.Group
	logins.SetLimit(maxFailedLogins)
	for i, a := range s.Accounts {
		logins.Go(func() error {
			checks[i] = api.Check{Name: accountCheck(s, a), OK: true, Untested: true}
			if refused.Load() {
				checks[i].Detail = "not tried: more failed logins could make sshd block all users"
				return nil
			}

			remedy, err := d.trySSH(ctx, s, a.Name, doctor)
			if err != nil && ctx.Err() != nil && i >= maxFailedLogins {
				checks[i].Detail = "not tried: checking the other accounts used up the available time"
				return nil
			}
			if errors.Is(err, errCertificateRefused) {
				refused.Store(true)
			}
			checks[i] = judgeLogin(s, a, remedy, err)
			return nil
		})
	}
	_ = logins.Wait() // no function returns an error
	return withUnseen(s, checks)
}
