// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/godbus/dbus/v5"

	"github.com/curfew-proxy/curfew/test/kit"
)

// busConfig describes a session bus that admits all users, and starts no services.
const busConfig = `<busconfig>
  <type>session</type>
  <listen>%s</listen>
  <auth>EXTERNAL</auth>
  <policy context="default">
    <allow user="*"/> <allow own="*"/> <allow send_destination="*"/> <allow receive_sender="*"/>
  </policy>
</busconfig>`

// Bus is a session bus of a test's own. Programs of all users can connect.
type Bus struct {
	Daemon     *Process
	RuntimeDir string // for XDG_RUNTIME_DIR; the socket is "bus" in it, as under systemd
	Address    string // for DBUS_SESSION_BUS_ADDRESS
}

// StartBus starts dbus-daemon.
func StartBus(t testing.TB) *Bus {
	t.Helper()
	program := Find(t, "dbus-daemon")
	b := &Bus{RuntimeDir: publicDir(t)}
	b.Address = "unix:path=" + filepath.Join(b.RuntimeDir, "bus")

	config := filepath.Join(b.RuntimeDir, "bus.conf")
	kit.Check(t, os.WriteFile(config, fmt.Appendf(nil, busConfig, b.Address), 0o600))

	b.Daemon = Start(t, exec.Command(program, "--config-file", config, "--nofork", "--print-address"))
	kit.Eventually(t, "the bus prints its address", func() bool { return strings.Contains(b.Daemon.Output(), "guid=") })
	return b
}

// Connect returns a connection that closes with the test.
func (b *Bus) Connect(t testing.TB) *dbus.Conn {
	t.Helper()
	conn := kit.Must(dbus.Connect(b.Address))(t)
	t.Cleanup(func() { conn.Close() })
	return conn
}

// GNOME is GNOME's compositor, mutter, with Wayland, and without a screen or an X server. Tests that use it call
// kit.Long.
type GNOME struct {
	Bus    *Bus
	Mutter *Process // nil before Start

	t      testing.TB
	remote dbus.BusObject // a session of the RemoteDesktop API
}

const (
	remoteDesktop  = "org.gnome.Mutter.RemoteDesktop"
	waylandDisplay = "wayland-test"
)

// StartGNOME starts mutter on a bus of its own. It takes its start for input.
func StartGNOME(t testing.TB) *GNOME {
	t.Helper()
	g := NewGNOME(t)
	g.Start()
	return g
}

// NewGNOME starts only the bus, as at the beginning of a login. Env is valid already.
func NewGNOME(t testing.TB) *GNOME {
	t.Helper()
	Need(t, "mutter")
	return &GNOME{Bus: StartBus(t), t: t}
}

// Start starts mutter, and waits until it takes input.
func (g *GNOME) Start() {
	g.t.Helper()
	cmd := exec.Command(Find(g.t, "mutter"), "--headless", "--wayland", "--no-x11", "--sm-disable",
		"--virtual-monitor", "320x240", "--wayland-display", waylandDisplay)
	cmd.Env = []string{
		"HOME=" + g.t.TempDir(), "GSETTINGS_BACKEND=memory", "XDG_RUNTIME_DIR=" + g.Bus.RuntimeDir,
		"DBUS_SESSION_BUS_ADDRESS=" + g.Bus.Address,
		"DBUS_SYSTEM_BUS_ADDRESS=" + g.Bus.Address, // keeps it away from the host's services
	}
	g.Mutter = Start(g.t, cmd)

	// The session lasts as long as the connection that has created it.
	conn := g.Bus.Connect(g.t)
	var session dbus.ObjectPath
	kit.Eventually(g.t, "mutter is on the bus", func() bool {
		monitor := conn.Object("org.gnome.Mutter.IdleMonitor", "/org/gnome/Mutter/IdleMonitor/Core")
		if monitor.Call("org.gnome.Mutter.IdleMonitor.GetIdletime", 0).Err != nil {
			return false
		}
		service := conn.Object(remoteDesktop, "/org/gnome/Mutter/RemoteDesktop")
		return service.Call(remoteDesktop+".CreateSession", 0).Store(&session) == nil
	})

	g.remote = conn.Object(remoteDesktop, session)
	if err := g.remote.Call(remoteDesktop+".Session.Start", 0).Err; err != nil {
		g.t.Fatalf("start a remote desktop: %v", err)
	}
}

// Stop ends mutter, and leaves the bus. Start can follow.
func (g *GNOME) Stop() { g.Mutter.terminate() }

// Env returns the variables for the programs on this desktop.
func (g *GNOME) Env() []string {
	return []string{
		"DBUS_SESSION_BUS_ADDRESS=" + g.Bus.Address,
		"WAYLAND_DISPLAY=" + filepath.Join(g.Bus.RuntimeDir, waylandDisplay),
		"XDG_SESSION_TYPE=wayland",
	}
}

// Nudge moves the pointer; mutter notices it a moment later. Any goroutine may call it while the test runs.
func (g *GNOME) Nudge() {
	g.t.Helper()
	if err := g.remote.Call(remoteDesktop+".Session.NotifyPointerMotionRelative", 0, 1.0, 1.0).Err; err != nil {
		g.t.Errorf("move the pointer: %v", err)
	}
}
