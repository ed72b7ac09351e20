// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// Account is an account at the server of a service, as which the proxy logs users in.
type Account struct {
	Name     string
	Password string // empty: the proof is a certificate, unless AwaitsPassword is set
	// AwaitsPassword says that the proof is a password which is not known yet. Users are refused until
	// Proxy.UseCancelAccounts brings it.
	AwaitsPassword bool
}

func (a Account) usesCertificate() bool { return a.Password == "" && !a.AwaitsPassword }

// AccountPolicy takes the place of Policy for services with accounts. Grants returns the accounts that a session may
// use, in their configured order: at least one, or an error as from Policy.Authorize.
type AccountPolicy interface {
	Grants(s session.Session, service string, source netip.AddrPort) (_ []session.Grant, decision string, err error)
}

// Signer returns a short-lived certificate for an account, with its key. The user is nil for a cancel, which can come
// after the end of the session, and of the account. Implementations are safe for concurrent use.
type Signer interface {
	Certificate(ctx context.Context, service, account string, user *session.Session) (*tls.Certificate, error)
}

// cancelSignTimeout is how long a cancel waits for a certificate. Most servers take one without.
const cancelSignTimeout = time.Second

// alpnAccounts is api.ALPNAccounts. Without it, a tunnel's client is of an earlier release, or does not yet know that
// its local port would be a complete credential.
const alpnAccounts = "curfew-accounts"

// checkGrants is checkPolicy for a service with accounts. An account that was chosen must still be among the grants.
func (c *conn) checkGrants() (err error) {
	c.grants, c.decision, err = c.proxy.cfg.Accounts.Grants(*c.session, c.service.Name, c.source)
	if err != nil || c.account == "" {
		return err
	}
	i := slices.Index(c.granted(), c.account)
	if i < 0 {
		return fmt.Errorf("%w: %s", session.ErrAccountLost, c.account)
	}
	c.decision = c.grants[i].Decision
	return nil
}

func (c *conn) granted() (names []string) {
	for _, g := range c.grants {
		names = append(names, g.Account)
	}
	return names
}

// usualAccounts leaves out those that a grant has added, so that a grant does not change what a saved command does.
func (c *conn) usualAccounts() (names []string) {
	for _, g := range c.grants {
		if !g.Timed {
			names = append(names, g.Account)
		}
	}

	if len(names) == 0 {
		return c.granted()
	}
	return names
}

// accountMeantBy returns the account that a client wants with a user name. The user may lack it.
func (c *conn) accountMeantBy(asked string) string {
	usual := c.usualAccounts()
	if asked == "" || (len(usual) == 1 && !slices.Contains(c.service.accountNames, asked)) {
		return usual[0]
	}
	return asked
}

// accountsInUse returns the value of session.Connection.Accounts. An SSH client chooses its account unseen.
func (c *conn) accountsInUse() []string {
	if c.account != "" {
		return []string{c.account}
	}
	return c.granted()
}

// chooseAccount returns the account for a user name, as wire.Proxy.Account does.
func (c *conn) chooseAccount(asked string) (*wire.Account, error) {
	if c.sharedPort {
		return nil, session.Refuse(session.ReasonDenied, &wire.AccountError{
			Message: c.service.Name + " requires no password, and other users may be able to reach this local port",
			Hint:    "Stop curfew on this computer, upgrade it if it's older than the agent, and start it again."})
	}
	mine := c.granted()
	i := slices.Index(mine, c.accountMeantBy(asked))
	if i < 0 {
		return nil, session.Refuse(session.ReasonDenied, &wire.AccountError{
			Message: fmt.Sprintf("you aren't allowed to use %s as %.64q", c.service.Name, asked),
			Hint:    "Your accounts: " + strings.Join(mine, ", ") + ". " + c.hintFor(asked)})
	}
	c.account, c.decision = mine[i], c.grants[i].Decision
	if _, err := c.find(); err != nil { // the client may have waited until after a kill
		return nil, err
	}
	ctx, cancel := c.dialing(context.Background(), c.service.Upstream.Timeout)
	defer cancel()
	return c.proxy.credentials(ctx, c.service, c.account, c.session)
}

// hintFor says what to do about an account that the user may not use.
func (c *conn) hintFor(account string) string {
	hint := c.proxy.cfg.Agent.AccountHint(*c.session, c.service.Name, account, c.source)
	return cmp.Or(hint, `See "curfew status".`)
}

func holderOf(user *session.Session) string {
	return session.Holder(user.Identity.Verified().Label(), user.ID)
}

// credentials returns an account with its proof. The user is as for a Signer.
func (p *Proxy) credentials(ctx context.Context, s *service, name string, user *session.Session) (*wire.Account, error) {
	i := slices.Index(s.accountNames, name)
	if i < 0 { // a reload has come between the service and its policy
		return nil, session.Refuse(session.ReasonDenied, &wire.AccountError{
			Message: "the accounts for " + s.Name + " just changed", Hint: "Connect again."})
	}
	a := &wire.Account{Name: name}
	if user != nil {
		a.Holder = holderOf(user)
	}
	if account := s.Accounts[i]; !account.usesCertificate() {
		a.Password = s.presentPassword(account)
		a.PresentPassword = func() string { return s.presentPassword(account) }

		// A cancel can still try the password from before a reload.
		_, known := s.passwordIn(s.routes.Load().accounts, name)
		disabled := account.AwaitsPassword && !known && user != nil
		if disabled || a.Password == "" {
			return nil, session.Refuse(session.ReasonUpstreamLogin, &wire.AccountError{
				Message: "the " + name + " account on " + s.Name + " is disabled because its password_file can't be used",
				Hint:    "Contact your administrator."})
		}
		return a, nil
	}
	var err error
	if a.Certificate, err = p.cfg.Signer.Certificate(ctx, s.Name, name, user); err != nil {
		return nil, session.Refuse(session.ReasonUpstreamLogin, fmt.Errorf("%w: %w",
			&wire.AccountError{Message: "the agent has no certificate for " + name,
				Hint: "Contact your administrator."}, err))
	}
	return a, nil
}

// presentPassword returns the last known password of an account, or "". A connection can be much older than that.
func (s *service) presentPassword(a Account) string {
	r := s.routes.Load()
	for _, list := range [][]CancelAccount{r.accounts, r.formerAccounts} {
		if password, known := s.passwordIn(list, a.Name); known {
			return password
		}
	}
	return a.Password
}

func (s *service) passwordIn(list []CancelAccount, account string) (_ string, known bool) {
	for _, c := range list {
		if c.User == account && c.isFor(s, c.AccountOf) {
			return c.Password, true
		}
	}
	return "", false
}

// CancelAccountsOf returns the value for Proxy.UseCancelAccounts. New logins use its passwords, too. It leaves out the
// accounts whose password is not known, so that older connections keep the one that they have.
func CancelAccountsOf(services []Service) (list []CancelAccount) {
	for _, s := range services {
		key := s.Name
		if s.At != nil {
			key = servicename.KeyForConnectors(s.Name)
		}

		if s.CancelUser != "" && s.CancelPassword != "" {
			list = append(list, CancelAccount{s.Name, s.Upstream.Address, s.CancelUser, s.CancelPassword, "", key})
		}
		for _, a := range s.Accounts {
			if !a.AwaitsPassword {
				list = append(list, CancelAccount{"", s.Upstream.Address, a.Name, a.Password, s.Name, key})
			}
		}
	}
	return list
}

// certificateForCancel returns a new certificate for the account of c, because its own has expired. It may be nil.
func (c *conn) certificateForCancel() *tls.Certificate {
	name := c.account
	if name == "" { // a client's cancel request, for a connection at another node
		name = c.service.accountNames[0]
	}
	ctx, cancel := context.WithTimeout(context.Background(), cancelSignTimeout)
	defer cancel()
	a, err := c.proxy.credentials(ctx, c.service, name, nil)
	if err != nil {
		c.proxy.log.Warn("sending a cancel request without a certificate", "service", c.service.Name, "error", err)
		return nil
	}
	return a.Certificate
}

// describeAccount returns the notice for what a protocol has found out about an account.
func describeAccount(r Refused) (_ wire.Notice, ok bool) {
	if e, ok := errors.AsType[*wire.AccountError](r.Err); ok {
		return newNotice(e.Message, e.Hint), true
	}
	if errors.Is(r.Err, wire.ErrDistrust) {
		return newNotice("the server for "+r.Service+" doesn't trust Curfew's CA", "Contact your administrator."), true
	}
	return wire.Notice{}, false
}
