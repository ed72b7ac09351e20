// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// localKillsInterval is how often the agent looks for notes if it cannot wait for an event.
const localKillsInterval = 250 * time.Millisecond

// WatchState returns a file for Config.StateEvents. Call it before the process enters its sandbox, which allows no new
// watches. The caller must close the file.
func WatchState(state string) (*os.File, error) {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("inotify_init1", err)
	}
	events := os.NewFile(uintptr(fd), "inotify")
	// Not IN_MODIFY, which each write to the session file would cause.
	if _, err := unix.InotifyAddWatch(fd, state, unix.IN_CREATE|unix.IN_MOVED_TO|unix.IN_CLOSE_WRITE); err != nil {
		return nil, errors.Join(fmt.Errorf("watch %s: %w", state, err), events.Close())
	}
	return events, nil
}

// watch calls look at once, and then whenever there may be a new note, until ctx is done. events may be nil.
func (l *localKills) watch(ctx context.Context, events *os.File, look func()) {
	buf := make([]byte, 4096)
	for ctx.Err() == nil {
		look()
		// If the file is still there, a note is incomplete or has failed. No event need tell when that changes.
		var deadline time.Time
		if _, err := os.Lstat(l.path); !errors.Is(err, os.ErrNotExist) {
			deadline = time.Now().Add(localKillsInterval)
		}
		if events != nil && awaitEvents(ctx, events, buf, deadline) {
			continue
		}
		wait.For(ctx, localKillsInterval)
	}
}

// awaitEvents waits for events, a deadline that may be zero, or the end of ctx. It returns false if it cannot wait.
func awaitEvents(ctx context.Context, events *os.File, buf []byte, deadline time.Time) bool {
	if events.SetReadDeadline(deadline) != nil {
		return false
	}
	defer context.AfterFunc(ctx, func() { _ = events.SetReadDeadline(time.Unix(1, 0)) })() // ends the read
	_, err := events.Read(buf)
	return err == nil || errors.Is(err, os.ErrDeadlineExceeded)
}
