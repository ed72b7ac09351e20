// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"net/netip"
	"slices"

	"github.com/curfew-proxy/curfew/agent/accounts/sshledger"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Issue returns all accounts for a certificate that the user will hold, and remembers them.
func (a *Authorizer) Issue(s session.Session, service string, source netip.AddrPort) ([]string, error) {
	return ledger{a}.Issue(s, service, "", source)
}

// SSHLedger returns the records of the certificates for SSH. It is for the agent's own use.
func (a *Authorizer) SSHLedger() sshledger.Ledger { return ledger{a} }

// ledger implements sshledger.Ledger, which describes its methods.
type ledger struct{ *Authorizer }

func (l ledger) Issue(s session.Session, service, account string, source netip.AddrPort) ([]string, error) {
	grants, _, err := l.grants(s, service, source)
	if err != nil {
		return nil, err
	}

	accounts := accountsIn(grants)
	if account != "" {
		if !slices.Contains(accounts, account) {
			return nil, session.Refuse(session.ReasonDenied, errNoAccount)
		}
		accounts = []string{account}
	}

	end := l.Clock.Boot().Add(certificateLife)
	for _, name := range accounts {
		l.record(holderOf(s, service), certificate{account: name, key: s.Key, source: source, end: end})
	}
	return accounts, nil
}

// record notes a certificate. It works through each tunnel of its holder. So it also counts as one of each other
// session that has the account, and then matters beyond the end of its own session.
func (l ledger) record(h holder, c certificate) {
	l.note(h, c)
	l.watches.hurry(subject{key: c.key, service: h.service}) // open connections can use it, and it may end soon

	for _, other := range l.issued.ofAccount(h, c.account) {
		if max(other.end, other.shared) < c.end && !l.lostAnyhow(h.service, other) {
			other.shared = c.end
			l.note(h, other)
			l.watches.hurry(subject{key: other.key, service: h.service})
		}
	}
}

func (l ledger) note(h holder, c certificate) {
	live := func(key session.Key) bool {
		_, err := l.Table.ByKey(key)
		return err == nil
	}
	l.issued.note(l.Clock.Boot(), h, live, c)
}

func (l ledger) Certified(s session.Session, service string, source netip.AddrPort,
	grants []session.Grant) []session.Grant {
	h := holderOf(s, service)
	for _, g := range grants { // first, so that no certificate falls between this function and record
		l.note(h, certificate{account: g.Account, key: s.Key, source: source})
	}

	valid := l.issued.validSince(l.Clock.Boot(), h, s.Key, nil)
	certified := slices.DeleteFunc(slices.Clone(grants), func(g session.Grant) bool {
		return !slices.ContainsFunc(valid, func(c certificate) bool { return c.account == g.Account })
	})
	if len(certified) > 0 {
		return certified
	}

	// The user logs in with her own key, but only an account gives her the service. Prefer one without an end.
	rule, _ := l.rules.Load().find(&s, service, source)
	for _, g := range grants {
		lasts := func(r accountRule) bool { return r.name == g.Account && !r.program.clock.readsNow }
		if slices.ContainsFunc(rule.accounts, lasts) {
			return []session.Grant{g}
		}
	}
	return grants[:1]
}

func (l ledger) InUse(s session.Session, service, account string) bool {
	isLost := func(string, certificate) bool { return true } // what would happen then
	return slices.ContainsFunc(l.liveConnections(session.Selector{ID: s.ID.String()}), func(c liveConnection) bool {
		return c.Service == service && slices.Contains(l.heldBy(c, isLost), account)
	})
}

func (l ledger) Valid(of sshledger.Holder) sshledger.Records {
	h := holder{of.Issuer, of.Subject, of.Service}
	return l.export(h, l.issued.validSince(l.Clock.Boot(), h, session.Key{}, nil))
}

func (l ledger) Learn(r sshledger.Records) { l.each(r, l.record) }

func (l ledger) All() (list []sshledger.Records) {
	for h, certificates := range l.issued.all() {
		list = append(list, l.export(h, certificates))
	}
	return list
}

func (l ledger) Restore(r sshledger.Records) { l.each(r, l.note) }

func (l ledger) export(h holder, list []certificate) sshledger.Records {
	now := l.Clock.Boot()
	r := sshledger.Records{Holder: sshledger.Holder{Issuer: h.issuer, Subject: h.subject, Service: h.service}}
	for _, c := range list {
		r.Certificates = append(r.Certificates, sshledger.Certificate{Account: c.account, Key: c.key, Source: c.source,
			Left: c.end.Sub(now), Shared: c.shared})
	}
	return r
}

func (l ledger) each(r sshledger.Records, use func(holder, certificate)) {
	now := l.Clock.Boot()
	h := holder{r.Holder.Issuer, r.Holder.Subject, r.Holder.Service}
	for _, c := range r.Certificates {
		use(h, certificate{c.Account, c.Key, c.Source, now.Add(min(c.Left, certificateLife)), c.Shared})
	}
}
