// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bufio"
	"os/exec"
	"strings"
	"testing"

	"github.com/godbus/dbus/v5"

	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// desktop is the notification service of a desktop.
type desktop struct{ shown chan string }

// Notify implements org.freedesktop.Notifications.
func (d desktop) Notify(app string, _ uint32, _, title, body string, _ []string, _ map[string]dbus.Variant, _ int32) (uint32, *dbus.Error) {
	d.shown <- app + "|" + title + "|" + body
	return 1, nil
}

func TestNotify(t *testing.T) {
	t.Setenv("XDG_RUNTIME_DIR", t.TempDir()) // has no bus
	t.Setenv("DBUS_SESSION_BUS_ADDRESS", "unix:path="+t.TempDir()+"/none")
	if err := Notify("x"); err == nil {
		t.Error("a notification was shown without a desktop")
	}

	bus := exec.Command(peers.Find(t, "dbus-daemon"), "--session", "--nofork", "--nopidfile", "--print-address", "--address=unix:dir="+t.TempDir())
	out, err := bus.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := bus.Start(); err != nil {
		t.Fatalf("%v; run test/kit/scripts/setup.sh", err)
	}
	t.Cleanup(func() { _ = bus.Process.Kill(); _ = bus.Wait() })
	address, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("DBUS_SESSION_BUS_ADDRESS", strings.TrimSpace(address))
	conn, err := dbus.ConnectSessionBus()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	d := desktop{shown: make(chan string, 1)}
	if err := conn.Export(d, "/org/freedesktop/Notifications", "org.freedesktop.Notifications"); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.RequestName("org.freedesktop.Notifications", dbus.NameFlagDoNotQueue); err != nil {
		t.Fatal(err)
	}
	if err := Notify("ended: <b>stolen</b>\x1b"); err != nil {
		t.Fatal(err)
	}
	if got, want := <-d.shown, "curfew|Curfew|ended: &lt;b>stolen&lt;/b>"; got != want {
		t.Errorf("the desktop shows %q, want %q", got, want)
	}
}
