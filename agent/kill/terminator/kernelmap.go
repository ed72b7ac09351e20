// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// ListLocal returns the sessions and sockets in the pinned objects of an agent. It asks no process, so it works while
// the agent hangs. It ends nothing, and needs root.
func ListLocal(b BreakGlass) (api.KernelMap, error) {
	info, err := rundir.Read(b.Run)
	if errors.Is(err, atomicfile.ErrNewer) { // this program would misread the pinned objects
		return api.KernelMap{}, err
	}
	pinned, instance, err := b.open(info, err)
	if err != nil {
		return api.KernelMap{}, err
	}
	defer pinned.Close()

	// Sockets come first. Otherwise those of a session that begins in between would count as orphans.
	sockets, err := pinned.Sockets()
	if err != nil {
		return api.KernelMap{}, err
	}
	sessions, err := pinned.Sessions()
	if err != nil {
		return api.KernelMap{}, err
	}

	m := groupBySession(sessions, sockets)
	m.Instance = instance
	return m, nil
}

func groupBySession(sessions []bpf.PinnedSession, sockets []bpf.Record) api.KernelMap {
	slices.SortFunc(sessions, func(x, y bpf.PinnedSession) int {
		return cmp.Or(cmp.Compare(x.Deadline, y.Deadline), cmp.Compare(x.Number, y.Number))
	})
	slices.SortFunc(sockets, func(x, y bpf.Record) int {
		return cmp.Or(cmp.Compare(x.Socket.Leg, y.Socket.Leg), cmp.Compare(x.Socket.Cookie, y.Socket.Cookie))
	})

	m := api.KernelMap{Sessions: make([]api.KernelSession, len(sessions)), Orphans: []api.KernelSocket{}}
	byNumber := map[uint64]*api.KernelSession{}
	wall := time.Now()
	boot := bpf.Now()
	for i, s := range sessions {
		m.Sessions[i] = api.KernelSession{ID: s.Label.Session, Subject: s.Label.Subject, User: shownName(s.Label),
			Deadline: wall.Add(s.Deadline.Sub(boot)).UTC(), DeadlineBoot: s.Deadline, Sockets: []api.KernelSocket{}}
		byNumber[s.Number] = &m.Sessions[i]
	}

	for _, rec := range sockets {
		socket := api.KernelSocket{Leg: rec.Socket.Leg.String(), Local: rec.Socket.Tuple.Local,
			Remote: rec.Socket.Tuple.Remote, Cookie: rec.Socket.Cookie, State: rec.Verdict.String()}
		if s := byNumber[rec.Number]; s != nil {
			s.Sockets = append(s.Sockets, socket)
		} else {
			m.Orphans = append(m.Orphans, socket)
		}
	}
	return m
}
