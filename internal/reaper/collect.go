// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import (
	"errors"

	"github.com/curfew-proxy/curfew/internal/procmark"
)

// collect deletes the claims of closed sockets, and the logins without claims and processes. It also goes on with ends
// that another process has begun: "curfew kill --local", or the agent before a restart.
func (k *Keeper) collect() error {
	if err := k.releaseClosed(); err != nil {
		return err
	}

	logins, err := k.kernel.Logins()
	if err != nil || len(logins) == 0 {
		return err
	}
	processes, err := k.kernel.Processes()
	if err != nil {
		return err
	}
	inUse := map[uint64]bool{}
	for _, p := range processes {
		inUse[p.Login] = true
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	claims, err := k.kernel.Claims()
	if err != nil {
		return err
	}
	for _, c := range claims {
		inUse[c.Login] = true
	}

	for _, l := range logins {
		_, begun := k.reaper.Outcome(l.ID)
		switch {
		case l.Ended != 0 && !begun:
			err = errors.Join(err, k.reaper.Begin(l.ID, false))
		case !inUse[l.ID] && k.isObsolete(l):
			err = errors.Join(err, k.deleteLocked(l.ID))
		}
	}
	return err
}

// isObsolete is for a login as it was before a pass that has found none of its processes.
func (k *Keeper) isObsolete(before procmark.Login) bool {
	l, _, err := k.kernel.Login(before.ID)
	if err != nil || l.Forks != before.Forks { // the pass may have missed a process
		return false
	}

	outcome, begun := k.reaper.Outcome(l.ID)
	switch {
	case !begun:
		return l.Lost == 0 // otherwise the next kill must say so
	case outcome.Done == 0:
		return false
	case l.Lost > 0:
		return k.now().Sub(l.Ended) >= keepLost
	}
	return k.now().Sub(outcome.Done) >= keepOutcome
}

// releaseClosed deletes the claims whose sockets were gone at the last collection already. sshd can fork for a moment
// after the end of a connection.
func (k *Keeper) releaseClosed() error {
	claims, err := k.kernel.Claims()
	if err != nil {
		return err
	}

	closed := map[uint64]bool{}
	for _, c := range claims {
		switch {
		case k.closed[c.Socket.Cookie]:
			err = errors.Join(err, k.kernel.Release(c.Socket.Cookie))
		case !isOpen(c.Socket):
			closed[c.Socket.Cookie] = true
		}
	}
	k.closed = closed
	return err
}
