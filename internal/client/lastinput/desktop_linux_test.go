// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/godbus/dbus/v5"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// setEnv replaces all variables that describe a desktop.
func setEnv(t testing.TB, assignments ...string) {
	for _, name := range []string{"DISPLAY", "XAUTHORITY", "WAYLAND_DISPLAY", "XDG_SESSION_TYPE", "XDG_RUNTIME_DIR",
		"DBUS_SESSION_BUS_ADDRESS", "SSH_CONNECTION", "WSL_DISTRO_NAME"} {
		t.Setenv(name, "")
	}
	t.Setenv("HOME", t.TempDir())

	for _, assignment := range assignments {
		name, value, _ := strings.Cut(assignment, "=")
		t.Setenv(name, value)
	}
}

func ageAt(t testing.TB, source string) time.Duration {
	reading, err := AtDesktop(t.Context())
	if err != nil || reading.Source != source {
		t.Helper()
		t.Fatalf("got %v, %v, want a reading of %s", reading, err, source)
	}
	return reading.Age
}

func wantError(t *testing.T, want error) {
	t.Helper()
	if reading, err := AtDesktop(t.Context()); err != want {
		t.Errorf("got %v, %v, want: %v", reading, err, want)
	}
}

// checkFollowsInput also shows that asking is no input.
func checkFollowsInput(t *testing.T, source string, nudge func()) {
	t.Helper()
	const pause, rounding = 300 * time.Millisecond, 20 * time.Millisecond
	grown := func() bool { return ageAt(t, source) > pause }
	kit.Eventually(t, "the age grows", grown)

	before := time.Now()
	nudge()
	kit.Eventually(t, "the input counts", func() bool { return ageAt(t, source) <= time.Since(before)+rounding })

	kit.Eventually(t, "the age grows again", grown)
	if passed := time.Since(before); passed < pause-rounding {
		t.Errorf("the age is above %v after %v", pause, passed)
	}
}

// checkNoLeak fails if some calls of ask leave goroutines or descriptors.
func checkNoLeak(t *testing.T, ask func()) {
	t.Helper()
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a finalizer would close a forgotten socket
	descriptors := func() int {
		open, err := os.ReadDir("/proc/self/fd")
		must(t, err)
		return len(open)
	}
	hadDescriptors := descriptors()
	hadGoroutines := runtime.NumGoroutine()

	for range 10 {
		ask()
	}
	kit.Eventually(t, "all goroutines and descriptors are gone", func() bool {
		return descriptors() <= hadDescriptors && runtime.NumGoroutine() <= hadGoroutines
	})
}

// checkSurvivesHang stops a server that AtDesktop needs, and lets it go on.
func checkSurvivesHang(t *testing.T, server *peers.Process) {
	t.Helper()
	kit.Signal(t, server.Process.Pid, syscall.SIGSTOP)
	defer func() { must(t, server.Process.Signal(syscall.SIGCONT)) }()

	ask := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		_, err := AtDesktop(ctx)
		return err
	}
	kit.Eventually(t, "the server hangs", func() bool { return ask() == errNoAnswer })
	checkNoLeak(t, func() {
		if err := ask(); err != errNoAnswer {
			t.Errorf("got %v", err)
		}
	})
}

func TestX11(t *testing.T) {
	kit.Extra(t)
	x := peers.NewX11(t)
	setEnv(t, x.Env()...)
	wantError(t, errNoDesktop)

	x.Start()
	checkFollowsInput(t, "X11", x.Nudge)
	checkNoLeak(t, func() { ageAt(t, "X11") })
	checkSurvivesHang(t, x.Server)
	ageAt(t, "X11")

	x.Stop()
	wantError(t, errNoDesktop)

	x.Start("-extension", "MIT-SCREEN-SAVER")
	wantError(t, errNoScreenSaver)
}

func TestEnvironmentBesideAnXServer(t *testing.T) {
	kit.Extra(t)
	x := peers.StartX11(t)
	bus := peers.StartBus(t)
	setEnv(t, x.Env()...)
	display := os.Getenv("DISPLAY")
	home := t.TempDir()
	must(t, os.Symlink(os.Getenv("XAUTHORITY"), home+"/.Xauthority"))

	for _, tc := range []struct {
		name, env string
		want      error
	}{
		{"screen", "DISPLAY=" + display + ".0", nil},
		{"transport", "DISPLAY=unix" + display, nil},
		{"cookie at home", "XAUTHORITY= HOME=" + home, nil},
		{"bus without GNOME", "DBUS_SESSION_BUS_ADDRESS=" + bus.Address, nil},
		{"bus is gone", "XDG_RUNTIME_DIR=" + home, nil},
		{"bus would be launched", "DBUS_SESSION_BUS_ADDRESS=autolaunch:", nil},
		{"no display", "DISPLAY=", errNoDesktop},
		{"no number", "DISPLAY=:", errNoDesktop},
		{"no cookie", "XAUTHORITY=", errRefused},
		{"forwarded display", "DISPLAY=localhost" + display, errOtherHost},
		{"ssh", "SSH_CONNECTION=x", errRemoteShell},
		{"WSL", "WSL_DISTRO_NAME=Debian", errWSL},
		{"Wayland's socket", "WAYLAND_DISPLAY=wayland-0 DBUS_SESSION_BUS_ADDRESS=" + bus.Address, errWayland},
		{"Wayland's session", "XDG_SESSION_TYPE=wayland", errWayland},
	} {
		t.Run(tc.name, func(t *testing.T) {
			setEnv(t, append(x.Env(), strings.Fields(tc.env)...)...)
			checkNoLeak(t, func() { wantError(t, tc.want) })
		})
	}
}

func TestHungBus(t *testing.T) {
	bus := peers.StartBus(t)
	setEnv(t, "DBUS_SESSION_BUS_ADDRESS="+bus.Address)
	checkSurvivesHang(t, bus.Daemon)
}

// A unit that starts at login has only XDG_RUNTIME_DIR. The test plays systemd.
func TestUnitFindsLaterX11(t *testing.T) {
	kit.Extra(t)
	x := peers.StartX11(t)
	bus := peers.StartBus(t)
	setEnv(t, "XDG_RUNTIME_DIR="+bus.RuntimeDir)
	wantError(t, errNoDesktop)

	var environment atomic.Value
	environment.Store([]string{"LANG=C"})
	get := func(owner, property string) (dbus.Variant, *dbus.Error) {
		if owner != "org.freedesktop.systemd1.Manager" || property != "Environment" {
			return dbus.Variant{}, &dbus.ErrMsgInvalidArg
		}
		return dbus.MakeVariant(environment.Load()), nil
	}

	systemd := bus.Connect(t)
	must(t, systemd.ExportMethodTable(map[string]any{"Get": get}, "/org/freedesktop/systemd1",
		"org.freedesktop.DBus.Properties"))
	_, err := systemd.RequestName("org.freedesktop.systemd1", dbus.NameFlagDoNotQueue)
	must(t, err)
	wantError(t, errNoDesktop)

	environment.Store(x.Env())
	ageAt(t, "X11")

	// She logs out and in again, and the process stays.
	setEnv(t, append(x.Env(), "XDG_RUNTIME_DIR="+bus.RuntimeDir)...)
	next := peers.StartX11(t)
	x.Stop()
	wantError(t, errNoDesktop)
	environment.Store(next.Env())
	ageAt(t, "X11")

	environment.Store(append(next.Env(), "WAYLAND_DISPLAY=wayland-0"))
	wantError(t, errWayland)
}

func TestGNOME(t *testing.T) {
	kit.Long(t)
	gnome := peers.NewGNOME(t)
	setEnv(t, "XDG_RUNTIME_DIR="+gnome.Bus.RuntimeDir) // as a unit that starts at login
	wantError(t, errNoDesktop)

	gnome.Start()
	checkFollowsInput(t, "GNOME", gnome.Nudge)

	setEnv(t, gnome.Env()...)
	checkFollowsInput(t, "GNOME", gnome.Nudge)
	checkNoLeak(t, func() { ageAt(t, "GNOME") })
	checkSurvivesHang(t, gnome.Mutter)
	ageAt(t, "GNOME")

	gnome.Stop()
	wantError(t, errWayland)
}

func TestXwaylandIsNoSource(t *testing.T) {
	kit.Long(t)
	gnome := peers.StartGNOME(t)
	x := peers.NewX11(t)
	x.StartXwayland(gnome)

	setEnv(t, x.Env()...) // as in a container that was given only the display
	wantError(t, errWayland)

	setEnv(t, append(x.Env(), gnome.Env()...)...)
	ageAt(t, "GNOME")
}

// measure also reports the processor time of this process, which leaves out that of the servers.
func measure(b *testing.B, call func()) {
	used := func() int64 {
		var usage syscall.Rusage
		must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return usage.Utime.Nano() + usage.Stime.Nano()
	}

	b.ReportAllocs()
	before := used()
	for b.Loop() {
		call()
	}
	b.ReportMetric(float64(used()-before)/float64(b.N), "cpu-ns/op")
}

func BenchmarkAtDesktop(b *testing.B) {
	b.Run("X11", func(b *testing.B) {
		setEnv(b, peers.StartX11(b).Env()...)
		measure(b, func() { ageAt(b, "X11") })
	})
	b.Run("X11 beside a bus", func(b *testing.B) {
		setEnv(b, append(peers.StartX11(b).Env(), "XDG_RUNTIME_DIR="+peers.StartBus(b).RuntimeDir)...)
		measure(b, func() { ageAt(b, "X11") })
	})
	b.Run("GNOME", func(b *testing.B) {
		setEnv(b, peers.StartGNOME(b).Env()...)
		measure(b, func() { ageAt(b, "GNOME") })
	})
}
