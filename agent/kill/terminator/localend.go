// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"errors"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// ApplyLocalKills ends the sessions that "curfew kill --local" has ended. Call it before a session or a connection is admitted.
func (t *Terminator) ApplyLocalKills() error { return t.localKills.apply(t.endLocally) }

// ApplyEarlierLocalKills is ApplyLocalKills for kills from before the agent started. Call it once, before Run.
func (t *Terminator) ApplyEarlierLocalKills() error { return t.localKills.applyAndRemove(t.endLocally) }

// endLocally applies a note, and reports the kill.
func (t *Terminator) endLocally(k localKill) error {
	var res api.KillResult // not verified, unless the note says so
	if k.Result != nil {
		res = *k.Result
	}
	inKernel := make(map[session.ID]bool, len(res.Sessions))
	for _, id := range res.Sessions {
		inKernel[id] = true
	}
	ids := slices.Clone(res.Sessions) // their users may have other names by now
	for _, e := range t.Table.Select(k.selector(), false) {
		if !inKernel[e.Session.ID] {
			ids = append(ids, e.Session.ID)
		}
	}
	_, err := t.Table.EndAll(ids, session.End{Reason: session.ReasonKilled, By: byLocalKill, Message: k.Reason})
	res.Sessions = ids
	req := api.KillRequest{All: k.All, Session: k.Session, Subject: k.Subject, Reason: k.Reason}
	t.Observer.KilledLocally(req, res, api.Caller{Name: byLocalKill}, k.At)
	return err
}

// byLocalKill is End.By of sessions that the command has ended.
const byLocalKill = "kill --local"

// endedInKernel ends a session that the kernel holds to be over. Either "curfew kill --local" has removed its entry, or
// the entry's deadline has passed before a later one arrived.
func (t *Terminator) endedInKernel(id session.ID, number uint64) {
	if err := t.ApplyLocalKills(); errors.Is(err, errNoteWaits) {
		return // the next process applies it
	} else if err != nil { // the note has the operator's reason
		t.Log.Error("local kills not applied: their sessions may still be live", "error", err)
	}
	end := session.End{Reason: session.ReasonKilled, By: byLocalKill}
	if timeout, over := t.gate.timedOut(number, t.Clock.Boot()); over {
		if t.Table.Lapsed(id, number) {
			return
		}
		end = session.End{Reason: timeout}
	}
	_, err := t.Table.End(id, end)
	var ended *session.EndedError
	if err != nil && !errors.As(err, &ended) {
		t.Log.Error("session not ended after its end in the kernel", "session", id, "error", err)
	}
}

// watchLocalKills applies notes as they come, until ctx is done.
func (t *Terminator) watchLocalKills(ctx context.Context) error {
	last := ""
	t.localKills.watch(ctx, t.StateEvents, func() {
		now := ""
		if err := t.ApplyLocalKills(); err != nil && !errors.Is(err, errNoteWaits) {
			now = err.Error()
		}
		if now != last && now != "" { // log each error once
			t.Log.Error("local kills not applied: their sessions may still be live", "error", now)
		}
		last = now
	})
	return nil
}
