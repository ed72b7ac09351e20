// SPDX-License-Identifier: Apache-2.0

package pauses

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// WatchWall is Config.WatchWall for this host. It waits for a timer that the kernel cancels when the clock is set, so it
// costs no wake-ups.
func WatchWall(ctx context.Context, set func()) error {
	fd, err := unix.TimerfdCreate(unix.CLOCK_REALTIME, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("watch the wall clock: %w", err)
	}
	timer := os.NewFile(uintptr(fd), "timerfd")
	defer timer.Close() // read only

	stop := context.AfterFunc(ctx, func() { _ = timer.SetReadDeadline(time.Now()) }) // wakes the read
	defer stop()

	for err == nil || errors.Is(err, unix.ECANCELED) {
		tomorrow := unix.ItimerSpec{Value: unix.NsecToTimespec(time.Now().AddDate(0, 0, 1).UnixNano())}
		err = unix.TimerfdSettime(fd, unix.TFD_TIMER_ABSTIME|unix.TFD_TIMER_CANCEL_ON_SET, &tomorrow, nil)
		if err == nil {
			set()
			_, err = timer.Read(make([]byte, 8))
		}
	}

	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("watch the wall clock: %w", err)
}
