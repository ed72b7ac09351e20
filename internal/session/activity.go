// SPDX-License-Identifier: Apache-2.0

package session

import (
	"sync/atomic"
	"time"
)

// Activity tells the table when a connection was last used.
//
// By default, all payload from the client is activity, and so is the first payload from the upstream after it. The wait
// between them counts for one idle timeout at most, because some requests have no answer. A relay that can read the
// protocol knows better: see Follow. Less of that counts for the session if the connection is watched: see Watch.
type Activity struct {
	// The following fields are set before the first payload, and do not change.

	// LastPayload returns when payload was last received from a leg (tcp_info), or zero if that is unknown.
	LastPayload func(Leg) Instant
	Now         func() Instant
	Wake        func()        // extends the idle timeout of the session
	Both        bool          // payload from the upstream counts as activity, too
	Ignored     bool          // the activity does not keep the session alive
	patience    time.Duration // how long a request without an answer counts
	watched     *watched      // or nil

	followed atomic.Bool
	pending  atomic.Bool  // the client waits for an answer
	waiting  atomic.Int32 // see AddWaiting
	used     atomic.Int64 // the Instant of the last activity
	renew    atomic.Bool  // the next activity must call Wake: see Table.activityDueLocked

	traffic        atomic.Int64 // the Instant of the last NoteTraffic
	waitingTraffic atomic.Int32 // see AddWaitingTraffic

	// BytesFromClient and BytesFromUpstream count payload relayed.
	BytesFromClient, BytesFromUpstream atomic.Uint64
}

// NoteClient records that n bytes of payload were read from the client.
func (a *Activity) NoteClient(n int) {
	a.BytesFromClient.Add(uint64(n))
	if !a.followed.Load() {
		a.NoteUse()
		a.SetPending(true)
	}
}

// NoteUpstream records that n bytes of payload were read from the upstream.
func (a *Activity) NoteUpstream(n int) {
	a.BytesFromUpstream.Add(uint64(n))
	if !a.followed.Load() && (a.Both || a.pending.Load()) {
		a.NoteUse()
		a.SetPending(false)
	}
}

// Follow says whether the relay reads the protocol. If it does, payload is only counted. The relay reports activity
// with NoteUse and SetPending, and a pending request counts for as long as it takes.
func (a *Activity) Follow(on bool) { a.followed.Store(on) }

// NoteUse records activity.
func (a *Activity) NoteUse() {
	if a.Now == nil {
		a.wakeIfDue()
		return
	}

	now := a.Now()
	previous := Instant(a.used.Swap(int64(now)))
	if a.watched == nil || a.noteTransfer(previous, now) {
		a.wakeIfDue()
	}
}

func (a *Activity) wakeIfDue() {
	if a.renew.Load() && a.renew.CompareAndSwap(true, false) && a.Wake != nil && !a.Ignored {
		a.Wake()
	}
}

// LastUse returns the time of the last NoteUse, or zero. Unlike LastPayload, it is still known after the connection's end.
func (a *Activity) LastUse() Instant { return Instant(a.used.Load()) }

// SetPending records whether the client waits for an answer.
func (a *Activity) SetPending(pending bool) {
	if a.pending.Load() == pending {
		return
	}

	a.pending.Store(pending)
	if a.watched != nil && a.Now != nil {
		a.noteStatement(pending)
	}
}

// Pending reports whether the client sent a request that has no answer yet.
func (a *Activity) Pending() bool { return a.pending.Load() }

// AddWaiting adds n to the number of requests that wait for the start of an answer. Such a wait counts for one idle
// timeout at most, also if the relay follows the protocol.
func (a *Activity) AddWaiting(n int32) { a.waiting.Add(n) }

// NoteTraffic records use that keeps the connection open, but not its session: that of a page which reports input.
func (a *Activity) NoteTraffic() {
	if a.Now != nil {
		a.traffic.Store(int64(a.Now()))
	}
}

// AddWaitingTraffic is AddWaiting for the requests of NoteTraffic.
func (a *Activity) AddWaitingTraffic(n int32) { a.waitingTraffic.Add(n) }

// LatestTraffic is Latest for the idle timeout of a service. NoteTraffic counts, too.
func (a *Activity) LatestTraffic(now Instant, patience time.Duration) Instant {
	last := Instant(a.traffic.Load())
	if a.waitingTraffic.Load() > 0 {
		last = last.Add(patience)
	}
	return max(min(last, now), a.Latest(now, patience))
}

// last returns the latest activity of the connection that counts for its session.
func (a *Activity) last(now Instant) Instant {
	switch {
	case a.Ignored:
		return 0
	case a.watched != nil:
		return a.watched.state().lastWork(now)
	}
	return a.Latest(now, a.patience)
}

// Latest returns the latest activity of the connection, or zero. A request without an answer counts for patience. It
// goes by the traffic, also if the connection is watched.
func (a *Activity) Latest(now Instant, patience time.Duration) Instant {
	pending, followed := a.pending.Load(), a.followed.Load()
	last := Instant(a.used.Load())
	switch {
	case pending && followed:
		return now
	case pending || a.waiting.Load() > 0:
		last = last.Add(patience)
	}
	if a.LastPayload != nil && !followed {
		last = max(last, a.LastPayload(ClientLeg))
		if a.Both {
			last = max(last, a.LastPayload(UpstreamLeg))
		}
	}
	return min(last, now)
}

// ActivityState is the part of an Activity that changes.
type ActivityState struct {
	Followed, Pending        bool
	Waiting                  int32
	Used                     Instant
	FromClient, FromUpstream uint64       // bytes
	Watched                  WatchedState // zero unless the connection is watched
	Traffic                  Instant
	WaitingTraffic           int32
}

// State returns what another process needs for Mirror.
func (a *Activity) State() ActivityState {
	return ActivityState{a.followed.Load(), a.pending.Load(), a.waiting.Load(), a.LastUse(),
		a.BytesFromClient.Load(), a.BytesFromUpstream.Load(), a.watched.state(),
		Instant(a.traffic.Load()), a.waitingTraffic.Load()}
}

// Mirror records the state of a connection that another process relays.
func (a *Activity) Mirror(s ActivityState) {
	a.followed.Store(s.Followed)
	a.pending.Store(s.Pending)
	a.waiting.Store(s.Waiting)
	a.traffic.Store(int64(s.Traffic))
	a.waitingTraffic.Store(s.WaitingTraffic)
	a.BytesFromClient.Store(s.FromClient)
	a.BytesFromUpstream.Store(s.FromUpstream)

	isNew := s.Used > Instant(a.used.Swap(int64(s.Used)))
	if a.watched != nil {
		isNew = a.watched.mirror(s.Watched)
	}
	if isNew {
		a.wakeIfDue()
	}
}
