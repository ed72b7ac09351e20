// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// maxForecasts limits the forecasts of a watch, because users choose their addresses.
const maxForecasts = 64

// forecastKey has the inputs of the rules that differ between the connections of a subject.
type forecastKey struct {
	source   netip.Addr
	accounts string
}

// forecast says how long the rules allow an input.
type forecast struct {
	session session.ID
	made    session.Instant
	end     session.ConnectionEnd // zero: for longer than lookAhead
}

func (x *assessment) sharedForecast(key forecastKey) *forecast {
	w := x.watch
	if w.forecasts[key] == nil {
		if w.forecasts == nil || len(w.forecasts) >= maxForecasts {
			w.forecasts = map[forecastKey]*forecast{}
		}
		w.forecasts[key] = new(forecast)
	}
	return w.forecasts[key]
}

// endByRules returns when check first fails within lookAhead. It uses a forecast if that still holds, and else renews it.
func (x *assessment) endByRules(f *forecast, check func(*Set) error) session.ConnectionEnd {
	unchanged := f.session == x.session.ID && !x.changes.since(f.session, f.made)
	if unchanged && x.now.Sub(f.made) < reviewPeriod && !f.end.Reached(x.now) {
		return f.end
	}

	rules := x.rulesForPerson()
	if err := check(rules.at(x.wall)); err != nil {
		return session.ConnectionEnd{At: x.now, Why: cmp.Or(x.revocationBehind(check), noLonger(err))}
	}
	allows := func(at time.Time) bool { return check(rules.at(at)) == nil }
	at := rules.clockUseOf(x.watch.service).firstRefusal(x.wall, x.wall.Add(lookAhead), allows)

	*f = forecast{session: x.session.ID, made: x.now}
	if !at.IsZero() {
		f.end.At = x.instantOf(at)
		f.end.Why = errTimeOver
		if errors.Is(check(rules.at(at)), session.ErrSignInTooOld) {
			f.end.Why = errSignInTooOld
		}
	}
	return f.end
}

// recheckRules returns nil if some rules allow a live connection, with all accounts that it can use.
func (a *Authorizer) recheckRules(rules *Set, c liveConnection) error {
	if err := rules.Reauthorize(c.session, c.Service, c.Source); err != nil {
		return err
	}

	held := a.heldBy(c, func(service string, other certificate) bool { return a.lostByRules(rules, service, other) })
	if len(held) == 0 {
		return nil
	}

	allowed := rules.accounts(c.session, c.Service, c.Source)
	err := checkHeld(held, allowed)
	if err == nil {
		return nil
	}

	allowed = append(allowed, rules.accountsIfExtended(c.session, c.Service, c.Source)...)
	if checkHeld(held, allowed) == nil {
		return fmt.Errorf("%w: %w", err, session.ErrSignInTooOld)
	}
	return err
}

// accountsIfExtended returns the accounts whose rules about the time would hold after an extension of the session.
func (s *Set) accountsIfExtended(sess session.Session, service string, source netip.AddrPort) (names []string) {
	rule, in := s.find(&sess, service, source)
	for _, account := range rule.accounts {
		if account.program.AllowsExtended(in, in.Now) {
			names = append(names, account.name)
		}
	}
	return names
}
