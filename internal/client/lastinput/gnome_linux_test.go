// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"os/exec"
	"testing"
	"time"

	"github.com/godbus/dbus/v5"
	"github.com/godbus/dbus/v5/prop"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// chatWindow plays sounds, as far as mutter can tell. It imitates gnome-session, which announces the inhibitors.
type chatWindow struct {
	t       *testing.T
	bus     *dbus.Conn
	manager *prop.Properties
}

const sessionManager = "org.gnome.SessionManager"

func openChatWindow(t *testing.T, bus *peers.Bus) *chatWindow {
	conn := bus.Connect(t)
	manager, err := prop.Export(conn, "/org/gnome/SessionManager", prop.Map{
		sessionManager: {"InhibitedActions": {Value: uint32(0), Emit: prop.EmitTrue}},
	})
	must(t, err)
	_, err = conn.RequestName(sessionManager, dbus.NameFlagDoNotQueue)
	must(t, err)
	return &chatWindow{t: t, bus: conn, manager: manager}
}

// awaitMutter waits for a condition on mutter's own idle time, without calling AtDesktop.
func (c *chatWindow) awaitMutter(what string, holds func(idle time.Duration) bool) {
	c.t.Helper()
	monitor := c.bus.Object("org.gnome.Mutter.IdleMonitor", "/org/gnome/Mutter/IdleMonitor/Core")
	kit.Eventually(c.t, what, func() bool {
		var milliseconds uint64
		err := monitor.Call("org.gnome.Mutter.IdleMonitor.GetIdletime", 0).Store(&milliseconds)
		return err == nil && holds(time.Duration(milliseconds)*time.Millisecond)
	})
}

func (c *chatWindow) awaitQuiet(quiet time.Duration) {
	c.t.Helper()
	c.awaitMutter("mutter's idle time grows", func(idle time.Duration) bool { return idle > quiet })
}

// resetIdleTime returns when mutter has reset its idle time because of cause.
func (c *chatWindow) resetIdleTime(cause func()) {
	c.t.Helper()
	before := time.Now()
	cause()
	c.awaitMutter("mutter resets its idle time", func(idle time.Duration) bool { return idle <= time.Since(before) })
}

// ping inhibits suspend for a moment, as Chromium does while it is audible.
func (c *chatWindow) ping() {
	c.t.Helper()
	const inhibitSuspend = 4
	c.resetIdleTime(func() {
		c.manager.SetMust(sessionManager, "InhibitedActions", uint32(inhibitSuspend))
		c.manager.SetMust(sessionManager, "InhibitedActions", uint32(0))
	})
}

// checkOnlyInputCounts needs a mutter that is starting or running.
func checkOnlyInputCounts(t *testing.T, chat *chatWindow, nudge func()) {
	t.Helper()
	const moment, rounding = 300 * time.Millisecond, 20 * time.Millisecond

	// A new process has seen no input, and must not take the user for absent.
	chat.awaitQuiet(moment)
	before := time.Now()
	chat.resetIdleTime(nudge)
	if age := ageAt(t, "GNOME"); age > time.Since(before)+rounding {
		t.Errorf("the first reading misses the input: the age is %v", age)
	}

	// The first input uses up the watch, so the second one fires none. Nobody asks in the meantime.
	for range 2 {
		chat.awaitQuiet(moment)
		before = time.Now()
		chat.resetIdleTime(nudge)
	}
	const quiet = watchPause + time.Second
	chat.awaitQuiet(quiet)

	chat.ping()
	switch age := ageAt(t, "GNOME"); {
	case age < quiet-moment:
		t.Errorf("a sound counts as input: the age is %v, want over %v", age, quiet)
	case age > time.Since(before)+rounding:
		t.Errorf("the last input is lost: the age is %v, want at most %v", age, time.Since(before))
	}

	checkFollowsInput(t, "GNOME", nudge)
}

func TestSoundIsNoInputOnGNOME(t *testing.T) {
	kit.Long(t)
	gnome := peers.NewGNOME(t)
	chat := openChatWindow(t, gnome.Bus)
	setEnv(t, gnome.Env()...)
	gnome.Start()
	checkOnlyInputCounts(t, chat, gnome.Nudge)

	// The new mutter has the same name, but none of the watches.
	chat.awaitQuiet(watchPause + time.Second)
	gnome.Stop()
	gnome.Start()
	checkOnlyInputCounts(t, chat, gnome.Nudge)
}

func TestSoundIsNoInputOnGNOMEWithX11(t *testing.T) {
	kit.Long(t)
	program := peers.Find(t, "mutter")
	x := peers.NewX11(t)
	x.Start("+extension", "GLX")
	bus := peers.StartBus(t)
	chat := openChatWindow(t, bus)
	env := append(x.Env(), "DBUS_SESSION_BUS_ADDRESS="+bus.Address)
	setEnv(t, env...)

	mutter := exec.Command(program, "--x11", "--sm-disable")
	mutter.Env = append(env, "HOME="+t.TempDir(), "GSETTINGS_BACKEND=memory", "XDG_RUNTIME_DIR="+bus.RuntimeDir,
		"DBUS_SYSTEM_BUS_ADDRESS="+bus.Address) // keeps it away from the host's services
	peers.Start(t, mutter)
	checkOnlyInputCounts(t, chat, x.Nudge)

	// Without the bus, the X server answers. It knows nothing of inhibitors.
	const quiet = time.Second
	chat.awaitQuiet(quiet)
	chat.ping()
	must(t, bus.Daemon.Process.Kill())
	kit.Eventually(t, "the X server answers", func() bool {
		reading, err := AtDesktop(t.Context())
		return err == nil && reading.Source == "X11"
	})
	if age := ageAt(t, "X11"); age < quiet {
		t.Errorf("a sound counts as input at the X server: the age is %v", age)
	}
}
