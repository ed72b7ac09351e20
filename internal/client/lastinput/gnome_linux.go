// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godbus/dbus/v5"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// idleMonitor names a service and its interface. It belongs to mutter, GNOME's compositor, which sees all input,
	// with Wayland and with X11.
	idleMonitor     = "org.gnome.Mutter.IdleMonitor"
	idleMonitorPath = "/org/gnome/Mutter/IdleMonitor/Core"

	// watchPause is the time from input to the next watch. Without it, each move of the pointer would cost two calls.
	// A sound during the pause counts as input.
	watchPause = 2 * time.Second
)

// currentGNOME is nil while this process watches no mutter.
var currentGNOME atomic.Pointer[gnomeWatch]

// askGNOME returns the last input that mutter has seen. The first call begins to watch, and so does the first one after
// a failure. Such a call can take a sound for input.
func askGNOME(ctx context.Context) (Reading, error) {
	if watch := currentGNOME.Load(); watch != nil {
		if reading, err := watch.read(ctx); err == nil {
			return reading, nil
		}
		// Mutter or the bus is gone, or hangs. A new one may have taken its place.
		currentGNOME.CompareAndSwap(watch, nil)
		watch.close()
	}

	watch, err := watchGNOME(ctx)
	if err != nil {
		return Reading{}, err
	}

	reading, err := watch.read(ctx)
	isKept := err == nil && currentGNOME.CompareAndSwap(nil, watch)
	if !isKept {
		watch.close()
	}
	return reading, err
}

// gnomeWatch follows the input at one mutter process. It is safe for concurrent use.
//
// Mutter's idle time is not enough, because mutter also resets it when an inhibitor changes, and a browser holds one
// for each sound that it plays. A "user active watch" ignores inhibitors, but it fires only once, and says nothing
// about the past. So the idle time counts only for the periods that no watch has covered.
type gnomeWatch struct {
	bus     *dbus.Conn
	monitor dbus.BusObject
	running sync.WaitGroup

	quietSince atomic.Pointer[time.Time] // the last input, while a watch waits for the next; otherwise nil
}

// watchGNOME watches until close is called. The context limits only the start.
func watchGNOME(ctx context.Context) (*gnomeWatch, error) {
	bus, err := connectBus(ctx)
	if err != nil {
		return nil, err
	}

	// Calls to the unique name fail after a restart. The new mutter would answer them, but never fire the old watch.
	var owner string
	call := bus.BusObject().CallWithContext(ctx, "org.freedesktop.DBus.GetNameOwner", 0, idleMonitor)
	if err := call.Store(&owner); err != nil {
		bus.Close()
		return nil, err
	}

	w := &gnomeWatch{bus: bus, monitor: bus.Object(owner, idleMonitorPath)}
	w.running.Go(func() { w.run(bus.Context()) })
	return w, nil
}

func (w *gnomeWatch) close() {
	w.bus.Close()
	w.running.Wait()
}

// run adds one watch after another, until the connection closes or a call fails.
func (w *gnomeWatch) run(ctx context.Context) {
	// Mutter sends the signal to this connection alone, so it needs no match rule.
	signals := make(chan *dbus.Signal, 1)
	w.bus.Signal(signals)

	for {
		// The watch comes first, so that any input is either in the idle time or fires the watch.
		if err := w.monitor.CallWithContext(ctx, idleMonitor+".AddUserActiveWatch", 0).Err; err != nil {
			return
		}
		idle, err := w.idleTime(ctx)
		if err != nil {
			return
		}

		w.quietSince.Store(new(time.Now().Add(-idle)))
		for signal := range signals { // closes with the connection
			if signal.Name == idleMonitor+".WatchFired" {
				break
			}
		}
		w.quietSince.Store(nil)

		if !wait.For(ctx, watchPause) {
			return
		}
	}
}

// read always asks mutter, because a silent watch proves nothing if mutter is gone.
func (w *gnomeWatch) read(ctx context.Context) (Reading, error) {
	age, err := w.idleTime(ctx)
	if err != nil {
		return Reading{}, err
	}

	if since := w.quietSince.Load(); since != nil {
		age = time.Since(*since)
	}
	return Reading{Source: "GNOME", Age: age}, nil
}

// idleTime returns the time since the last input or change of an inhibitor.
func (w *gnomeWatch) idleTime(ctx context.Context) (time.Duration, error) {
	var milliseconds uint64
	if err := w.monitor.CallWithContext(ctx, idleMonitor+".GetIdletime", 0).Store(&milliseconds); err != nil {
		return 0, err
	}

	const longest = uint64(math.MaxInt64 / time.Millisecond)
	return time.Duration(min(milliseconds, longest)) * time.Millisecond, nil
}
