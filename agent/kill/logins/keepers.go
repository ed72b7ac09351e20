// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"context"
	"slices"
	"sync"

	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
)

// status is the state of a login on this host, or behind a connector.
type status struct {
	reaper.Status

	// These are zero for a login on this host.
	connector, instance string
	unixUsers           map[uint32]string
	failure             error // why the connector didn't answer the last request
	isLost              bool  // it probably never will
}

func (t *Tracker) isOn() bool { return len(t.Policies()) > 0 || !t.Ledger.isEmpty() }

// tracksHere reports whether the Keeper is running.
func (t *Tracker) tracksHere() bool {
	for key := range t.Policies() {
		if servicename.Host(key) == "" {
			return true
		}
	}
	return false
}

// splitIDs returns the logins of the Keeper, and those of the Ledger.
func splitIDs(ids []uint64) (local, remote []uint64) {
	isLocal := func(id uint64) bool { return !isRemote(id) }
	return slices.DeleteFunc(slices.Clone(ids), isRemote), slices.DeleteFunc(slices.Clone(ids), isLocal)
}

// list returns all logins. It asks only the connectors of the logins in o.Await, and has their last answers for others.
func (t *Tracker) list(ctx context.Context, o reaper.ListOptions) ([]status, error) {
	var remote []uint64
	o.Await, remote = splitIDs(o.Await)

	var all []status
	var asking sync.WaitGroup
	if t.Ledger != nil {
		asking.Go(func() { all = t.Ledger.list(ctx, remote, o.Patience) })
	}

	var local []reaper.Status
	var err error
	if t.tracksHere() {
		local, err = t.Keeper.List(ctx, o)
	}
	asking.Wait()

	for _, s := range local {
		all = append(all, status{Status: s})
	}
	return all, err
}

func (t *Tracker) end(ctx context.Context, ids []uint64, gently bool) error {
	local, remote := splitIDs(ids)
	if len(remote) > 0 {
		t.Ledger.end(remote, gently)
	}
	if len(local) == 0 {
		return nil
	}
	return t.Keeper.End(ctx, local, gently)
}

func (t *Tracker) update(ctx context.Context, r reaper.Record) error {
	if isRemote(r.Login) {
		t.Ledger.update(r)
		return nil
	}
	return t.Keeper.Update(ctx, r)
}
