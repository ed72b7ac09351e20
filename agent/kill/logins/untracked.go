// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"maps"
	"sync"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

// maxUntracked limits the sessions whose untracked logins a Tracker remembers.
const maxUntracked = 4096

// untrackedLogins remembers, in memory, the logins that Policy.Optional allowed without a claim. The zero value is
// empty. It is safe for concurrent use.
type untrackedLogins struct {
	mu       sync.Mutex
	sessions map[untrackedLogin]session.Session
	overflow string // the service of a login that didn't fit, and so could be anybody's
}

type untrackedLogin struct {
	session session.ID
	service string
}

func (u *untrackedLogins) add(s session.Session, service string) {
	u.mu.Lock()
	defer u.mu.Unlock()

	if u.sessions == nil {
		u.sessions = map[untrackedLogin]session.Session{}
	}
	if len(u.sessions) < maxUntracked {
		u.sessions[untrackedLogin{s.ID, service}] = s
	} else {
		u.overflow = service
	}
}

func (u *untrackedLogins) snapshot() (sessions map[untrackedLogin]session.Session, overflow string) {
	u.mu.Lock()
	defer u.mu.Unlock()

	return maps.Clone(u.sessions), u.overflow
}

// reportUntracked names a service through which the selected users may have started processes that no kill ends.
func (t *Tracker) reportUntracked(r *reporter, selects Filter) {
	sessions, service := t.untracked.snapshot()
	for key, s := range sessions {
		now, known := t.Table.LastExtension(s)
		if !known {
			now = *(&login{session: now}).asEnded()
		}
		if selects(&now, key.service) {
			service = key.service
			break
		}
	}

	if service != "" {
		r.addUnmarked(api.UnmarkedProcesses{Connector: servicename.Host(service), Service: service})
	}
}
