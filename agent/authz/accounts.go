// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/session"
)

// accountsAtOnce limits the requests to a policy engine about the accounts of one connection.
const accountsAtOnce = 8

var errNoAccount = errors.New("no account's rule allows it")

// AccountRule says who may use an account of a service's server.
type AccountRule struct {
	Name  string `json:"name"`
	Allow string `json:"allow"` // an expression; see Compile
}

type accountRule struct {
	name    string
	program *Program
}

func compileAccounts(rules []AccountRule, compiled programs) (list []accountRule, err error) {
	for _, r := range rules {
		p, err := compiled.compile(r.Allow, Compile)
		if err != nil {
			return nil, fmt.Errorf("account %q: %w", r.Name, err)
		}
		list = append(list, accountRule{r.Name, p})
	}
	return list, nil
}

// AccountsByRules returns the accounts of a service whose own rules allow a session, in their order. It does not wait.
func (a *Authorizer) AccountsByRules(s session.Session, service string, source netip.AddrPort) (names []string) {
	return a.rules.Load().accounts(s, service, source)
}

func (s *Set) accounts(sess session.Session, service string, source netip.AddrPort) (names []string) {
	rule, in := s.find(&sess, service, source)
	for _, r := range rule.accounts {
		if allowed, _ := r.program.Allow(in); allowed { // false after an error
			names = append(names, r.name)
		}
	}
	return names
}

// Grants implements proxy.AccountPolicy. It is Authorize for a service with accounts.
func (a *Authorizer) Grants(s session.Session, service string, source netip.AddrPort) ([]session.Grant, string, error) {
	grants, decision, err := a.grants(s, service, source)
	if err == nil {
		mine := accountsIn(grants)
		err = checkHeld(a.alsoCertified(s, service, mine, a.Clock.Boot(), a.lostAnyhow), mine)
	}
	if err != nil {
		return nil, decision, err
	}
	return grants, "", nil
}

// grants returns at least one grant, or a refusal. It asks the engine about each account that the rules allow.
func (a *Authorizer) grants(s session.Session, service string, source netip.AddrPort) ([]session.Grant, string, error) {
	if err := a.CheckRules(s, service, source); err != nil {
		return nil, "", a.rules.Load().explainHours(err, s, service, source)
	}
	accounts := a.AccountsByRules(s, service, source)
	if len(accounts) == 0 {
		why := errNoAccount
		if len(a.rules.Load().accountsIfExtended(s, service, source)) > 0 {
			why = fmt.Errorf("%w: %w", why, session.ErrSignInTooOld)
		}
		return nil, "", a.rules.Load().explainHours(session.Refuse(session.ReasonDenied, why), s, service, source)
	}
	decisions, refusals := make([]string, len(accounts)), make([]error, len(accounts))
	if engines := a.engines.Load(); engines.Has(service) {
		var group errgroup.Group
		group.SetLimit(accountsAtOnce)
		for i, name := range accounts {
			group.Go(func() error {
				q := opa.Question{Session: s, Service: service, Source: source, Account: name}
				decisions[i], refusals[i] = a.ask(engines, q)
				return nil
			})
		}
		_ = group.Wait() // no function returns an error
	}

	usual := accounts
	if rules := a.rules.Load(); rules.clockUseOf(service).readsGrants {
		usual = rules.withGrants(nil).accounts(s, service, source)
	}

	var grants []session.Grant
	for i, name := range accounts {
		if refusals[i] == nil {
			grants = append(grants, session.Grant{Account: name, Decision: decisions[i], Timed: !slices.Contains(usual, name)})
		}
	}
	if grants == nil {
		return nil, decisions[0], refusals[0]
	}
	return grants, "", nil
}

func accountsIn(grants []session.Grant) (names []string) {
	for _, g := range grants {
		names = append(names, g.Account)
	}
	return names
}

// heldBy returns all accounts that a live connection can be logged in to. Lost is as for alsoCertified.
func (a *Authorizer) heldBy(c liveConnection, lost func(service string, c certificate) bool) []string {
	return slices.Concat(c.Accounts, a.alsoCertified(c.session, c.Service, c.Accounts, c.Since, lost))
}

// alsoCertified returns the accounts besides known for which a session's user has had a certificate since an instant.
// A certificate works through the tunnel of any session. But one of another session counts only if that session has
// lost the account, because a person's sessions can have different ones.
func (a *Authorizer) alsoCertified(s session.Session, service string, known []string, since session.Instant,
	lost func(service string, c certificate) bool) (accounts []string) {
	for _, c := range a.issued.validSince(since, holderOf(s, service), s.Key, known) {
		if !slices.Contains(accounts, c.account) && (c.key == s.Key || lost(service, c)) {
			accounts = append(accounts, c.account)
		}
	}
	return accounts
}

// carriers returns the connections of other sessions that can have used the certificates of some keys. Those that are
// being set up become Stale.
func (a *Authorizer) carriers(keys map[session.Key]bool) (list []liveConnection) {
	holders, users := a.issued.holdersOf(keys), map[holder]bool{}
	if len(holders) == 0 {
		return nil
	}
	for h := range holders {
		users[holder{issuer: h.issuer, subject: h.subject}] = true
	}
	others := session.Selector{Where: func(s session.Session, _ []*session.Connection) bool {
		return users[holderOf(s, "")] && !keys[s.Key]
	}}
	for _, id := range a.Table.SelectIDs(others) {
		a.changes.note(a.Clock.Boot(), id)
		list = append(list, a.liveConnections(session.Selector{ID: id.String()})...)
	}
	return slices.DeleteFunc(list, func(c liveConnection) bool { return !holders[holderOf(c.session, c.Service)] })
}

// lostByRules reports whether the session of a certificate is live, and the rules no longer give it the account. That
// ends open connections, which the logout of another session must not.
func (a *Authorizer) lostByRules(rules *Set, service string, c certificate) bool {
	s, err := a.Table.ByKey(c.key)
	return err == nil && (rules.Reauthorize(s, service, c.source) != nil ||
		!slices.Contains(rules.accounts(s, service, c.source), c.account))
}

// lostAnyhow is lostByRules for a new connection. It also counts the end of the session, and asks the engine.
func (a *Authorizer) lostAnyhow(service string, c certificate) bool {
	s, err := a.Table.ByKey(c.key)
	if err == nil {
		_, err = a.engines.Load().Ask(c.question(s, service))
	}
	return err != nil || a.lostByRules(a.rules.Load(), service, c)
}

// question asks an engine whether the session of a certificate still has its account.
func (c certificate) question(s session.Session, service string) opa.Question {
	return opa.Question{Session: s, Service: service, Source: c.source, Account: c.account}
}

// checkHeld returns a refusal unless all held accounts are allowed.
func checkHeld(held, allowed []string) error {
	for _, name := range held {
		if !slices.Contains(allowed, name) {
			return session.Refuse(session.ReasonDenied, fmt.Errorf("%w: %s", session.ErrAccountLost, name))
		}
	}
	return nil
}
