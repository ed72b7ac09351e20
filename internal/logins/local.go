// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/reaper"
)

// KillLocal ends processes by the kernel's records alone, and waits for that. The request can use All, Session, Subject,
// DryRun and Timeout. Sessions are those that the request has matched in the gate, which also knows their earlier IDs.
func KillLocal(kernel reaper.Kernel, clock session.Clock, req api.KillRequest, sessions []session.ID) Report {
	r := newReport(clock)
	own := reaper.New(kernel, clock.Boot)

	list, err := own.List(req.DryRun)
	owners := selectLocally(list, req, sessions, clock.Boot())
	if !req.DryRun && err == nil {
		list, err = endLocally(own, owners, req)
	}
	if err = errors.Join(err, own.Close()); err != nil {
		r.Error = err.Error()
	}

	for i := range list {
		switch o := owners[list[i].ID]; {
		case o == nil:
		case req.DryRun:
			r.addRunning(o, &list[i])
		default:
			r.addOutcome(o, &list[i], true)
		}
	}
	return r.sorted(api.MaxListed)
}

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

// endLocally returns all logins after the end of some.
func endLocally(own *reaper.Reaper, owners map[uint64]*owner, req api.KillRequest) ([]reaper.Status, error) {
	var ids []uint64
	var err error
	for id := range owners {
		ids = append(ids, id)
		err = cmp.Or(err, own.Begin(id, false))
	}

	ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(req.Timeout.Duration(), reaper.Patience))
	defer cancel()
	own.Wait(ctx, ids)

	list, listErr := own.List(false)
	return list, errors.Join(err, listErr)
}
