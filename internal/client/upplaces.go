// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
)

// Each agent has a `curfew up` of its own, which holds upLock in the agent's store. The first one also holds upLock in
// the home directory, and has its socket there, where release ecb2ddc3 looks for it. The others have theirs in the store.

// lockUp takes the locks of a `curfew up`, and returns the directory for its socket. The error can be ErrUp.
func lockUp(home string, agent Address) (dir string, unlock func(), err error) {
	store := OpenStore(home, agent)
	if err := os.MkdirAll(store.dir, 0o700); err != nil {
		return "", nil, fmt.Errorf("create directory: %w", err)
	}
	unlockStore, err := lockFile(store.Path(upLock))
	if err != nil {
		return "", nil, err
	}
	if unlockHome, err := lockFile(filepath.Join(home, upLock)); err == nil {
		return home, func() {
			unlockHome()
			unlockStore()
		}, nil
	}
	return store.dir, unlockStore, nil
}

// findUp returns the `curfew up` of this agent, and the directory of its socket. The error can be fs.ErrNotExist.
func (a *Agent) findUp(ctx context.Context) (up Up, dir string, err error) {
	for _, dir := range []string{a.Store.dir, a.Store.home} {
		up, err := RunningUp(ctx, dir)
		if up.Agent == a.Address || err != nil && !errors.Is(err, fs.ErrNotExist) {
			return up, dir, err
		}
	}
	return Up{}, "", fs.ErrNotExist
}

// RunningUp returns what the `curfew up` of this agent does. The error is fs.ErrNotExist if none runs.
func (a *Agent) RunningUp(ctx context.Context) (Up, error) {
	up, _, err := a.findUp(ctx)
	return up, err
}

// StopUp ends the `curfew up` of this agent, and returns when its ports are closed. The error is fs.ErrNotExist if none
// runs. It can also be ErrUndelivered.
func (a *Agent) StopUp(ctx context.Context) error {
	_, dir, err := a.findUp(ctx)
	if err == nil {
		err = stopUpIn(ctx, dir)
	}
	return err
}

// StopUp ends the user's `curfew up` for all agents, and returns when the ports are closed. The error is fs.ErrNotExist
// if none runs. It can also be ErrUndelivered.
func StopUp(ctx context.Context, home string) error {
	dirs := []string{home}
	for _, agent := range KnownAgents(home) {
		dirs = append(dirs, OpenStore(home, agent).dir)
	}
	results := make([]error, len(dirs))
	var stopping sync.WaitGroup
	for i, dir := range dirs {
		stopping.Go(func() { results[i] = stopUpIn(ctx, dir) })
	}
	stopping.Wait()
	results = slices.DeleteFunc(results, func(err error) bool { return errors.Is(err, fs.ErrNotExist) })
	if len(results) == 0 {
		return fs.ErrNotExist
	}
	return errors.Join(results...)
}
