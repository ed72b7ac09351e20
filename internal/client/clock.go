// SPDX-License-Identifier: Apache-2.0

package client

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// errDates is the cause of an error for a certificate that would be good at another time.
var errDates = errors.New("the certificate is not valid according to this computer's clock")

// checkDates returns an error that names the clock if a chain passes a check at some time, but not now. It only explains
// a refusal, and accepts nothing.
//
// It does not ask the agent for the time. The thief of an expired key could then tell the user to set the clock back.
func checkDates(addr Address, chain []*x509.Certificate, opts x509.VerifyOptions, now time.Time) error {
	var valid []*x509.Certificate
	times := []time.Time{chain[0].NotAfter}
	for _, c := range chain {
		times = append(times, c.NotBefore)
	}
	for _, opts.CurrentTime = range times {
		if verified, err := chain[0].Verify(opts); err == nil {
			valid = verified[0]
			break
		}
	}

	const layout = "2006-01-02 15:04:05 UTC"
	for _, c := range valid {
		var problem, hint string
		switch {
		case now.Before(c.NotBefore):
			problem = "isn't valid yet according to this computer's clock: it's valid from " +
				c.NotBefore.UTC().Format(layout)
			hint = "this computer's clock is probably behind, so fix it; if the time is correct, contact your administrator"
		case now.After(c.NotAfter):
			problem = "has expired according to this computer's clock: it was valid until " + c.NotAfter.UTC().Format(layout)
			hint = "if the clock is ahead, fix it; otherwise, tell your administrator that the certificate has expired"
		default:
			continue
		}
		return &api.Error{Code: api.CodeForbidden, Cause: errDates, Hint: hint,
			Message: fmt.Sprintf("the certificate for %s %s, and the clock says %s; nothing was sent",
				addr, problem, now.UTC().Format(layout))}
	}
	return nil
}

// pastDeadline reports whether the stored session is over. This computer's clock can differ from the agent's, so the
// time that was left when the file was written must have passed, too.
func (s *Store) pastDeadline(sess api.Session) bool {
	file, err := os.Stat(s.Path(sessionFile))
	if err != nil {
		return false
	}
	return !time.Now().Before(sess.Deadline) && time.Since(file.ModTime()).Abs() >= sess.DeadlineLeft.Duration()
}
