// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"context"
	"math"
	"time"

	"github.com/godbus/dbus/v5"
)

// askGNOME asks mutter, GNOME's compositor. It sees all input, with Wayland and with X11.
func askGNOME(ctx context.Context, bus *dbus.Conn) (Reading, error) {
	var milliseconds uint64
	monitor := bus.Object("org.gnome.Mutter.IdleMonitor", "/org/gnome/Mutter/IdleMonitor/Core")
	call := monitor.CallWithContext(ctx, "org.gnome.Mutter.IdleMonitor.GetIdletime", dbus.FlagNoAutoStart)
	if err := call.Store(&milliseconds); err != nil {
		return Reading{}, err
	}

	const longest = uint64(math.MaxInt64 / time.Millisecond)
	return Reading{Source: "GNOME", Age: time.Duration(min(milliseconds, longest)) * time.Millisecond}, nil
}
