// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
)

// LocalKill ends processes by the kernel's records alone. Only one goroutine may use it.
type LocalKill struct {
	reaper *reaper.Reaper
	clock  session.Clock
	dryRun bool
	owners map[uint64]*owner // of the selected logins
	err    error
}

// NewLocalKill selects logins. The request can use All, Session, Subject and DryRun. Sessions are those that it has matched
// in the gate, which also knows their earlier IDs. The caller must call Close.
func NewLocalKill(kernel reaper.Kernel, clock session.Clock, req api.KillRequest, sessions []session.ID) *LocalKill {
	k := &LocalKill{reaper: reaper.New(kernel, clock.Boot), clock: clock, dryRun: req.DryRun}
	k.reaper.SparesShared = func(l *procmark.Login) bool { return decodeOwner(l).SpareShared }
	k.reaper.EndsSpared = req.All

	var list []reaper.Status
	list, k.err = k.reaper.List(false)
	k.owners = selectLocally(list, req, sessions, clock.Boot())
	return k
}

// Run ends the processes, unless it is a dry run, and waits for them for a time. A further call goes on with that.
func (k *LocalKill) Run(patience time.Duration) Report {
	if !k.dryRun {
		logins := slices.Collect(maps.Keys(k.owners))
		for _, id := range logins {
			k.err = cmp.Or(k.err, k.reaper.Begin(id, false))
		}

		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		k.reaper.Wait(ctx, logins)
	}

	r := newReport(k.clock)
	list, err := k.reaper.List(true)
	if err = cmp.Or(k.err, err); err != nil {
		r.Error = err.Error()
	}

	for i := range list {
		s := &status{Status: list[i]}
		switch o := k.owners[s.ID]; {
		case o == nil:
		case k.dryRun:
			r.addForecast(o, s)
		default:
			r.addOutcome(o, s, true)
			r.addSurvivors(o, s)
		}
	}
	return r.sorted(api.MaxListed)
}

// Close releases what the kill has attached in the kernel. A running agent goes on with the processes that are left.
func (k *LocalKill) Close() error { return k.reaper.Close() }

// selectLocally returns the owners of the logins that a request means, by login.
func selectLocally(list []reaper.Status, req api.KillRequest, sessions []session.ID, now session.Instant) map[uint64]*owner {
	owners := make([]owner, len(list))
	selected := map[uint64]*owner{}
	var people []*session.Identity

	for i := range list {
		owners[i] = decodeOwner(&list[i].Login)
		o := &owners[i]

		hasID := strings.HasPrefix(o.Session.ID.String(), strings.ToLower(req.Session))
		hasName := req.Subject == "" || o.hasName(req.Subject)
		if req.All || (hasID && hasName) || slices.Contains(sessions, o.Session.ID) {
			selected[list[i].ID] = o
			people = append(people, &o.Session.Identity)
		}
	}
	if req.All {
		return selected
	}

	for i := range owners { // the earlier sessions of the same people
		o := &owners[i]
		hasEnded := o.Session.Ended != nil || o.Until <= now
		if hasEnded && slices.ContainsFunc(people, func(p *session.Identity) bool { return samePerson(p, &o.Session.Identity) }) {
			selected[list[i].ID] = o
		}
	}
	return selected
}
