// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

const (
	// maxUntracked limits the pairs of a user and a service that a Tracker remembers.
	maxUntracked = 4096
	// keepUntracked is how long it remembers them after their last login.
	keepUntracked = 30 * 24 * time.Hour
)

// untrackedLogins remembers the logins that were allowed without a claim. Those behind connectors are also stored,
// because their processes outlive a reboot of the node. It is safe for concurrent use.
type untrackedLogins struct {
	file    string     // empty: nothing is stored
	writing sync.Mutex // held while the file is written, which no kill waits for

	mu       sync.Mutex
	logins   map[untrackedKey]untrackedLogin
	overflow string // the service of a login that didn't fit, and so could be anybody's
}

type untrackedKey struct{ issuer, subject, service string }

// untrackedLogin is a user's last one through a service. Later releases read it, so fields may only be added.
type untrackedLogin struct {
	Session session.Session `json:"session"` // as in owner
	// Service is a servicename.Key if the host wasn't expected to track the login.
	Service string    `json:"service"`
	At      time.Time `json:"at"`
}

func (l untrackedLogin) key() untrackedKey {
	return untrackedKey{l.Session.Identity.Issuer, l.Session.Identity.Subject, l.Service}
}

// load adds the stored logins. During an upgrade, the old process can store more of them.
func (u *untrackedLogins) load() error {
	data, err := os.ReadFile(u.file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var list []untrackedLogin
	if err == nil {
		err = json.Unmarshal(data, &list)
	}

	u.mu.Lock()
	defer u.mu.Unlock()

	for _, l := range list {
		if l.At.After(u.logins[l.key()].At) {
			u.logins[l.key()] = l
		}
	}
	return err
}

// add returns when the login is stored, unless the user had another one in the last day.
func (u *untrackedLogins) add(s session.Session, service string, now time.Time) error {
	var o owner
	o.setSession(&s)
	l := untrackedLogin{Session: o.Session, Service: service, At: now}

	isLocal := func(l untrackedLogin) bool { return servicename.Host(l.Service) == "" }
	if !u.remember(l) || u.file == "" || isLocal(l) {
		return nil
	}

	u.writing.Lock()
	defer u.writing.Unlock()

	logins, _ := u.snapshot()
	data, err := json.Marshal(slices.DeleteFunc(logins, isLocal))
	if err != nil {
		return err
	}
	return atomicfile.Write(u.file, data)
}

// remember reports whether a login is worth storing.
func (u *untrackedLogins) remember(l untrackedLogin) bool {
	u.mu.Lock()
	defer u.mu.Unlock()

	if last, known := u.logins[l.key()]; known && l.At.Sub(last.At) < 24*time.Hour {
		l.At = last.At
		u.logins[l.key()] = l
		return false
	}

	maps.DeleteFunc(u.logins, func(key untrackedKey, old untrackedLogin) bool {
		return key == l.key() || l.At.Sub(old.At) > keepUntracked
	})
	if len(u.logins) >= maxUntracked {
		u.overflow = l.Service
		return false
	}
	u.logins[l.key()] = l
	return true
}

func (u *untrackedLogins) snapshot() (logins []untrackedLogin, overflow string) {
	u.mu.Lock()
	defer u.mu.Unlock()

	return slices.Collect(maps.Values(u.logins)), u.overflow
}

func (t *Tracker) loadUntracked() {
	if err := t.untracked.load(); err != nil {
		t.Log.Error("kills won't mention earlier untracked logins", "error", err)
	}
}

func (t *Tracker) noteUntracked(s session.Session, service string) {
	if err := t.untracked.add(s, service, t.Clock.Wall()); err != nil {
		t.Log.Warn("after a restart, kills won't mention an untracked login", "session", s.ID, "error", err)
	}
}

// reportUntracked names the services through which the selected users may have started processes that no kill ends.
func (t *Tracker) reportUntracked(r *reporter, selects Filter) {
	logins, overflow := t.untracked.snapshot()
	services := map[string]bool{overflow: true}
	for _, l := range logins {
		now, known := t.Table.LastExtension(l.Session)
		if !known {
			now = *(&login{session: now}).asEnded()
		}
		if t.Clock.Wall().Sub(l.At) <= keepUntracked && selects(&now, l.Service) {
			services[l.Service] = true
		}
	}

	for service := range services {
		switch service {
		case "":
		case servicename.KeyForConnectors(service):
			r.Untracked = append(r.Untracked, service)
		default:
			r.addUnmarked(api.UnmarkedProcesses{Connector: servicename.Host(service), Service: service})
		}
	}
}
