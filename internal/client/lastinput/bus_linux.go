// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/godbus/dbus/v5"
)

// connectBus connects to the user's session bus. The context limits only that; the caller closes the connection.
//
// It goes by the environment alone: a job of cron or a system service has no desktop, even if its user has one. Units
// of the user's systemd always have XDG_RUNTIME_DIR.
func connectBus(ctx context.Context) (*dbus.Conn, error) {
	address, _, _ := strings.Cut(os.Getenv("DBUS_SESSION_BUS_ADDRESS"), ";")
	if dir := os.Getenv("XDG_RUNTIME_DIR"); address == "" && dir != "" {
		address = "unix:path=" + dbus.EscapeBusAddressValue(filepath.Join(dir, "bus"))
	}

	// Other transports start a program, or lead to another host.
	if !strings.HasPrefix(address, "unix:") {
		return nil, errNoDesktop
	}

	// The library can interrupt its handshake only through the context of the whole connection.
	lifetime, hangUp := context.WithCancel(context.Background())
	stop := context.AfterFunc(ctx, hangUp)
	defer stop()
	return dbus.Connect(address, dbus.WithContext(lifetime))
}

// systemdEnvironment returns the variables that the user's systemd would give to a unit that starts now, or none.
// Desktops add theirs when they start.
func systemdEnvironment(ctx context.Context) map[string]string {
	bus, err := connectBus(ctx)
	if err != nil {
		return nil
	}
	defer bus.Close()

	var assignments []string
	systemd := bus.Object("org.freedesktop.systemd1", "/org/freedesktop/systemd1")
	call := systemd.CallWithContext(ctx, "org.freedesktop.DBus.Properties.Get", dbus.FlagNoAutoStart,
		"org.freedesktop.systemd1.Manager", "Environment")
	if err := call.Store(&assignments); err != nil {
		return nil
	}

	variables := map[string]string{}
	for _, assignment := range assignments {
		name, value, _ := strings.Cut(assignment, "=")
		variables[name] = value
	}
	return variables
}
