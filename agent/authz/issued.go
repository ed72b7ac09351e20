// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/authority"
)

// certificateLife has a margin for the time that a signature takes.
const certificateLife = authority.Life + 5*time.Second

// issued remembers the accounts in the certificates that users have got from this process. The proxy does not see
// which one an SSH client uses. So a connection can be using each account whose certificate was valid at its start, or
// later. The zero value is ready. It is safe for concurrent use.
type issued struct {
	mu     sync.Mutex
	last   map[holder]map[string]map[session.Key]certificate // by account
	tidied session.Instant
}

// holder is a user at a service.
type holder struct{ issuer, subject, service string }

func holderOf(s session.Session, service string) holder {
	return holder{s.Identity.Issuer, s.Identity.Subject, service}
}

// certificate stands for the last one that a key has got for an account.
type certificate struct {
	account string
	key     session.Key
	source  netip.AddrPort
	end     session.Instant
}

// note records a certificate. From time to time it forgets the expired ones of keys without a live session.
func (i *issued) note(now session.Instant, h holder, key session.Key, source netip.AddrPort, accounts []string,
	live func(session.Key) bool) {
	for owner, list := range i.expired(now) {
		i.forget(owner, slices.DeleteFunc(list, func(c certificate) bool { return live(c.key) }))
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.last == nil {
		i.last = map[holder]map[string]map[session.Key]certificate{}
	}
	if i.last[h] == nil {
		i.last[h] = map[string]map[session.Key]certificate{}
	}
	for _, name := range accounts {
		if i.last[h][name] == nil {
			i.last[h][name] = map[session.Key]certificate{}
		}
		i.last[h][name][key] = certificate{name, key, source, now.Add(certificateLife)}
	}
}

// expired returns the certificates that are no longer valid, once in certificateLife.
func (i *issued) expired(now session.Instant) map[holder][]certificate {
	i.mu.Lock()
	defer i.mu.Unlock()
	if now.Sub(i.tidied) < certificateLife {
		return nil
	}
	i.tidied = now
	all := map[holder][]certificate{}
	for h := range i.last {
		all[h] = slices.DeleteFunc(i.listLocked(h, nil), func(c certificate) bool { return c.end > now })
	}
	return all
}

func (i *issued) forget(h holder, list []certificate) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, c := range list {
		if byKey := i.last[h][c.account]; byKey[c.key] == c {
			delete(byKey, c.key)
		}
		if len(i.last[h][c.account]) == 0 {
			delete(i.last[h], c.account)
		}
	}
	if len(i.last[h]) == 0 {
		delete(i.last, h)
	}
}

// validSince returns the certificates that are valid at an instant or later, except those for some accounts.
func (i *issued) validSince(at session.Instant, h holder, except []string) []certificate {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.DeleteFunc(i.listLocked(h, except), func(c certificate) bool { return c.end <= at })
}

// holdersOf returns who has got a certificate for one of some keys.
func (i *issued) holdersOf(keys map[session.Key]bool) map[holder]bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	holders := map[holder]bool{}
	for h := range i.last {
		if slices.ContainsFunc(i.listLocked(h, nil), func(c certificate) bool { return keys[c.key] }) {
			holders[h] = true
		}
	}
	return holders
}

func (i *issued) listLocked(h holder, except []string) (list []certificate) {
	for account, byKey := range i.last[h] {
		if !slices.Contains(except, account) {
			list = slices.AppendSeq(list, maps.Values(byKey))
		}
	}
	return list
}
