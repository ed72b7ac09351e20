// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/curfew-proxy/curfew/agent/accounts/sshledger"
	"github.com/curfew-proxy/curfew/internal/session"
)

const certificateLife = sshledger.Life

// issued remembers the accounts in the certificates that users have got. The proxy does not see which one an SSH client
// uses. So a connection can be using each account whose certificate was valid at its start, or later. The zero value is
// ready. It is safe for concurrent use.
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
	end     session.Instant // zero: the key has only had the right to one
	// shared is the end of the last one that another key of the holder has got while this one had the right, too.
	shared session.Instant
}

// note records certificates, unless later ones are known. From time to time it forgets the expired ones of keys without
// a live session.
func (i *issued) note(now session.Instant, h holder, live func(session.Key) bool, certificates ...certificate) {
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
	for _, c := range certificates {
		if i.last[h][c.account] == nil {
			i.last[h][c.account] = map[session.Key]certificate{}
		}

		known := i.last[h][c.account][c.key]
		if known.end > c.end {
			c.end = known.end
			c.source = known.source
		}
		c.shared = max(c.shared, known.shared)
		i.last[h][c.account][c.key] = c
	}
}

// ofAccount returns the records of all keys of a holder for one account.
func (i *issued) ofAccount(h holder, account string) []certificate {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.Collect(maps.Values(i.last[h][account]))
}

// all returns every record.
func (i *issued) all() map[holder][]certificate {
	i.mu.Lock()
	defer i.mu.Unlock()

	all := map[holder][]certificate{}
	for h := range i.last {
		all[h] = i.listLocked(h, nil)
	}
	return all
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

// validSince returns the certificates that are valid at an instant or later, except those for some accounts. Those
// that were shared with the key own count as its certificates.
func (i *issued) validSince(at session.Instant, h holder, own session.Key, except []string) []certificate {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.DeleteFunc(i.listLocked(h, except), func(c certificate) bool {
		return c.end <= at && (c.key != own || c.shared <= at)
	})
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
