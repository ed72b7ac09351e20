// SPDX-License-Identifier: Apache-2.0

// Package cuts determines what a reload terminates or would terminate, and who would gain or lose access. Other
// packages carry out the changes.
//
// A list covers only this node at this moment. It omits connections that a new time-based rule will close later, and
// connections on other nodes whose sessions came from a removed provider.
package cuts

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/internal/session"
)

// How long policy engines may take before a report says that their answers are missing.
const (
	reloadPatience = 3 * time.Second
	trialPatience  = 10 * time.Second
)

// Config describes a reload that has not happened yet.
type Config struct {
	Table      *session.Table
	Authorizer *authz.Authorizer
	Policy     authz.Policy // the new one
	// Issuers has those of the providers that the reload removes, and Orphans the sessions that end with them.
	Issuers []string
	Orphans []session.ID
	// TooOld has the connections of the old processes that the reload stops.
	TooOld []*session.Connection
	// Record writes a line into the audit trail.
	Record func(message string)
}

// sessionsOfIssuers returns the live sessions that a removed provider may take with it.
func (c *Config) sessionsOfIssuers() []session.Entry {
	if len(c.Issuers) == 0 {
		return nil
	}
	return c.Table.Select(session.Selector{Where: func(s session.Session, _ []*session.Connection) bool {
		return slices.Contains(c.Issuers, s.Identity.Issuer)
	}}, false)
}

func (c *Config) orphanSet() map[session.ID]bool {
	ends := map[session.ID]bool{}
	for _, id := range c.Orphans {
		ends[id] = true
	}
	return ends
}

// Try returns what a reload would end, and changes nothing.
func Try(ctx context.Context, c Config) (*api.ReloadCuts, error) {
	ctx, cancel := context.WithTimeout(ctx, trialPatience)
	defer cancel()

	sweep, err := c.Authorizer.TrySweep(ctx, c.Policy)
	if err != nil {
		return nil, err
	}

	ends := c.orphanSet()
	orphans := slices.DeleteFunc(c.sessionsOfIssuers(), func(e session.Entry) bool { return !ends[e.Session.ID] })
	return report(sweep, orphans, c.TooOld), nil
}

// Reload follows a real reload. Call Review once, and then Wait. The other methods are safe for concurrent use.
type Reload struct {
	// Finish clears these three, because they hold sessions with their keys and claims.
	cfg      Config
	sweep    *authz.Sweep
	sessions []session.Entry // that may end; after Review, those that have ended

	id       string
	done     <-chan struct{} // of the sweep
	late     bool            // Review has not waited for all engines
	cancel   context.CancelFunc
	finished sync.Once
	last     atomic.Pointer[api.ReloadCuts]
}

// Begin notes what is open. Call it right before the new configuration is put into use.
func Begin(c Config) *Reload {
	return &Reload{cfg: c, id: rand.Text()[:10], sweep: c.Authorizer.NewSweep(), sessions: c.sessionsOfIssuers()}
}

// Review applies the new policy to open connections, and records what has ended. It waits a short time for policy
// engines. Slower ones are asked until ctx is done.
func (r *Reload) Review(ctx context.Context) api.ReloadCuts {
	ctx, r.cancel = context.WithCancel(ctx)
	r.done = r.sweep.Done()
	r.sweep.Start(ctx)
	r.sessions = slices.DeleteFunc(r.sessions, func(e session.Entry) bool {
		s, _, err := r.cfg.Table.Get(e.Session.ID.String())
		return err != nil || s.Ended == nil || s.Ended.By != session.ByConfiguration
	})

	select {
	case <-r.done:
	case <-time.After(reloadPatience):
		r.late = true
	}

	cuts := r.update()
	if cuts.Total() > 0 || !cuts.Certain() {
		r.cfg.Record("the reload terminated " + summary(cuts))
	}
	return *cuts
}

// Wait returns when all engines have answered or failed, and calls Finish.
func (r *Reload) Wait() {
	<-r.done
	r.Finish()
}

// Finish asks no engine any more, and records the result if that was not complete before. Only the report is kept.
// Call it before a later reload reviews the connections. It does nothing for a nil r.
func (r *Reload) Finish() {
	if r == nil {
		return
	}

	r.finished.Do(func() {
		if r.late && !r.Cuts().Certain() {
			r.cfg.Record("in total, the reload terminated " + summary(r.update()))
		}
		r.cancel()

		r.cfg = Config{}
		r.sweep = nil
		r.sessions = nil
	})
}

// Cuts returns the last report. It returns nil before the first one, and for a nil r.
func (r *Reload) Cuts() *api.ReloadCuts {
	if r == nil {
		return nil
	}
	return r.last.Load()
}

func (r *Reload) update() *api.ReloadCuts {
	cuts := report(r.sweep, r.sessions, r.cfg.TooOld)
	cuts.Reload = r.id
	r.last.Store(cuts)
	return cuts
}
