// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/authority"
)

// certificateLife has a margin for the time that a signature takes.
const certificateLife = authority.Life + 5*time.Second

// issued remembers the accounts in the certificates that users have got from this process. The proxy does not see
// which one an SSH client uses. So a connection counts as using each account whose certificate was valid at its start,
// or later. The zero value is ready. It is safe for concurrent use.
type issued struct {
	mu     sync.Mutex
	ends   map[holder]map[string]session.Instant // of the last certificate, by account
	tidied session.Instant
}

type holder struct {
	key     session.Key
	service string
}

// note records a certificate. From time to time it forgets the keys that have no live session and no valid certificate.
func (i *issued) note(now session.Instant, key session.Key, service string, accounts []string, live func(session.Key) bool) {
	for _, h := range i.expired(now) {
		if !live(h.key) {
			i.mu.Lock()
			delete(i.ends, h)
			i.mu.Unlock()
		}
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	h := holder{key, service}
	if i.ends == nil {
		i.ends = map[holder]map[string]session.Instant{}
	}
	if i.ends[h] == nil {
		i.ends[h] = map[string]session.Instant{}
	}
	for _, name := range accounts {
		i.ends[h][name] = now.Add(certificateLife)
	}
}

// expired returns the holders without a valid certificate, once in certificateLife.
func (i *issued) expired(now session.Instant) (list []holder) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if now.Sub(i.tidied) < certificateLife {
		return nil
	}
	i.tidied = now
	for h := range i.ends {
		if i.validAtLocked(now, h) == nil {
			list = append(list, h)
		}
	}
	return list
}

// validAt returns the accounts with a certificate that is valid at an instant or later.
func (i *issued) validAt(at session.Instant, key session.Key, service string) []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.validAtLocked(at, holder{key, service})
}

func (i *issued) validAtLocked(at session.Instant, h holder) (accounts []string) {
	for name, end := range i.ends[h] {
		if end > at {
			accounts = append(accounts, name)
		}
	}
	return accounts
}
