// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	connprobe "github.com/curfew-proxy/curfew/test/kit/probe"
)

// occupy listens as another program would.
func occupy(t *testing.T, host string, port int) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func needIPv6(t *testing.T) {
	if !hasIPv6() {
		kit.Unavailable(t, "this computer lacks ::1")
	}
}

func portIn(address string) int {
	_, port, _ := net.SplitHostPort(address)
	number, _ := strconv.Atoi(port)
	return number
}

func onIPv6(address string) string { return strings.Replace(address, "127.0.0.1", "[::1]", 1) }

func (u *runningUp) now(t *testing.T) Up {
	t.Helper()
	up, err := RunningUp(t.Context(), u.home)
	if err != nil {
		t.Fatal(err)
	}
	return up
}

func TestPortsServeBothAddressesOfLocalhost(t *testing.T) {
	needIPv6(t)
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	if db := startUp(t, signedIn(t, a)).Services["db"]; !echoes(t, db) || !echoes(t, onIPv6(db)) {
		t.Errorf("curfew up does not serve both at %s", db)
	}

	listeners, err := Listen("localhost:0")
	if err != nil {
		t.Fatal(err)
	}
	tunnel, _ := openTunnel(t, a)
	served := make(chan error)
	go func() { served <- tunnel.Serve(t.Context(), listeners...) }()
	t.Cleanup(func() { <-served })

	if db := listeners[0].Addr().String(); !echoes(t, db) || !echoes(t, onIPv6(db)) {
		t.Errorf("curfew connect does not serve both at %s", db)
	}
}

func TestTakenPortIsReportedUntilItIsFree(t *testing.T) {
	for host, stillWorks := range map[string]bool{"127.0.0.1": false, "::1": true} {
		t.Run(host, func(t *testing.T) {
			if stillWorks {
				needIPv6(t)
			}
			a, _ := newFakeAgent(t, "127.0.0.1:0")
			agent := signedIn(t, a)
			db := startUp(t, agent).Services["db"]
			if err := StopUp(t.Context(), agent.Store.home); err != nil {
				t.Fatal(err)
			}

			other := occupy(t, host, portIn(db))
			u := startUp(t, agent)
			up := u.now(t)
			access := agent.Access([]api.Service{{Name: "db"}}, &up)[0]
			_, err := access.Env()
			if (err == nil) != stillWorks || err != nil && !strings.Contains(err.Error(), "another program") {
				t.Errorf("env: %v", err)
			}
			if p := access.LocalProblem; p == nil || !strings.Contains(p.Message, strconv.Itoa(portIn(db))) {
				t.Errorf("the problem is %+v", p)
			}
			if n := strings.Count(u.saw.String(), "another program"); n != 1 || !echoes(t, up.Services["cache"]) {
				t.Errorf("%d notifications, and the ports %v", n, up.Services)
			}

			other.Close()
			if up := u.now(t); len(up.Problems) > 0 || !echoes(t, db) || hasIPv6() && !echoes(t, onIPv6(db)) {
				t.Errorf("after the other program has gone: %+v", up)
			}
		})
	}
}

func TestChosenPortAppliesAtOnceAndStays(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	u := startUp(t, agent)
	held := dial(t, u.Services["db"])
	connprobe.MustWork(t, held)

	taken := portOf(occupy(t, "127.0.0.1", 0))
	free := firstPort - 1
	for want, choices := range map[string]map[string]int{
		"another program is using it": {"cache": free, "db": taken},
		"it's assigned to cache at":   {"db": portIn(u.Services["cache"])},
		"db can't use port":           {"cache": free, "db": free},
		`service "dv" doesn't exist`:  {"dv": free},
	} {
		if _, err := agent.ChoosePorts(t.Context(), choices); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", choices, err, want)
		}
		if up := u.now(t); up.Services["db"] != u.Services["db"] || up.Services["cache"] != u.Services["cache"] {
			t.Fatalf("%v is refused, but the ports are %v", choices, up.Services)
		}
	}

	swap := map[string]int{"db": portIn(u.Services["cache"]), "cache": portIn(u.Services["db"])}
	if _, err := agent.ChoosePorts(t.Context(), swap); err != nil || u.now(t).Services["db"] != u.Services["cache"] {
		t.Errorf("after a swap: %+v, %v", u.now(t), err)
	}

	if err := agent.Store.WipeKey(); err != nil { // the choice needs no session
		t.Fatal(err)
	}
	if _, err := agent.ChoosePorts(t.Context(), map[string]int{"db": free}); err != nil {
		t.Fatal(err)
	}
	if up := u.now(t); portIn(up.Services["db"]) != free || len(up.Private) != 2 {
		t.Errorf("after the choice: %+v", up)
	}
	connprobe.MustWork(t, held)

	_ = StopUp(t.Context(), u.home) // the held connection may count as a loss
	u = startUp(t, agent)
	if portIn(u.Services["db"]) != free {
		t.Errorf("after a restart: %v", u.Services)
	}

	stored, err := agent.ChoosePorts(t.Context(), map[string]int{"db": AnyPort})
	if now := portIn(u.now(t).Services["db"]); err != nil || now != stored["db"] || now == free {
		t.Errorf("after auto: port %d, stored %v, %v", now, stored, err)
	}
}

func TestPortsOfLongGoneServicesAreForgotten(t *testing.T) {
	home := t.TempDir()
	old := `{"a:8443/stays": 1, "a:8443/goes": 2, "a:8443/returns": 3, "b:8443/elsewhere": 4}` // of an earlier release
	if err := os.WriteFile(filepath.Join(home, portsFile), []byte(old), 0o600); err != nil {
		t.Fatal(err)
	}

	start := time.Now()
	list := func(day int, services ...string) string {
		t.Helper()
		table := &portTable{home: home, agent: addressOf("a:8443")}
		err := table.change(func() error {
			table.forgetGone(services, start.AddDate(0, 0, day))
			return nil
		})
		if err != nil || table.read() != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(table.ports)
	}

	all := list(0, "stays")
	list(50, "stays", "returns")
	if now := list(89, "stays"); now != all || strings.Count(all, "/") != 4 {
		t.Errorf("after 89 days: %s", now)
	}
	if now := list(91, "stays"); now != "map[a:8443/returns:3 a:8443/stays:1 b:8443/elsewhere:4]" {
		t.Errorf("after 91 days: %s", now)
	}
}

func TestPodsCannotUseUpThePorts(t *testing.T) {
	table, err := loadPorts(t.TempDir(), addressOf("a"))
	if err != nil {
		t.Fatal(err)
	}

	table.set("chosen", 5432)
	now := time.Now()
	for batch := range 3 {
		for i := range maxGone / 2 {
			table.set(fmt.Sprintf("db.pod-%d-%d", batch, i), firstPort+batch*maxGone+i)
		}
		table.forgetGone(nil, now.Add(time.Duration(batch)*time.Hour))
	}
	if len(table.ports) <= 3*maxGone/2 {
		t.Errorf("after two hours, only %d entries are left", len(table.ports))
	}

	table.forgetGone(nil, now.AddDate(0, 0, 2))
	_, keepsOldest := table.ports[table.key("db.pod-0-0")]
	if keepsOldest || len(table.ports) != maxGone+1 || table.ports[table.key("chosen")] != 5432 {
		t.Errorf("%d entries are left; the oldest among them: %t", len(table.ports), keepsOldest)
	}
}

func TestRenamedServiceCanTakeItsOldPort(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	port := firstPort - 2
	if _, err := agent.ChoosePorts(t.Context(), map[string]int{"db": port}); err != nil {
		t.Fatal(err)
	}
	u := startUp(t, agent)

	a.offer(api.Service{Name: "maindb"})
	u.now(t)
	other := occupy(t, "127.0.0.1", port)
	if _, err := agent.ChoosePorts(t.Context(), map[string]int{"maindb": port}); err == nil {
		t.Error("the choice is stored although another program has the port")
	}

	other.Close()
	_, err := agent.ChoosePorts(t.Context(), map[string]int{"maindb": port})
	if up := u.now(t); err != nil || portIn(up.Services["maindb"]) != port || !echoes(t, up.Services["maindb"]) {
		t.Errorf("%+v, %v", up, err)
	}
}

func TestEditedFilesOfPorts(t *testing.T) {
	for _, c := range []struct{ file, content, want string }{
		{portsFile, "\xef\xbb\xbf" + `{"a:1/db": 5432, "b:1/db": 5432}`, ""},
		{portsFile, `{"a:1/db": 0}`, `"a:1/db" has invalid port 0`},
		{portsFile, `{"a:1/db": 70000}`, "invalid port 70000"},
		{portsFile, `{"a:1/db": 5432, "a:1/prod": 5432}`, "both use port 5432"},
		{portsFile, `[]`, "is corrupt"},
		{goneFile, ``, ""},
	} {
		home := t.TempDir()
		if err := os.WriteFile(filepath.Join(home, c.file), []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}

		_, err := loadPorts(home, addressOf("a:1"))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %s: %v, want %q", c.file, c.content, err, c.want)
		}
	}
}

func TestUpForgetsALongGoneService(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	u := startUp(t, agent)
	a.offer(api.Service{Name: "cache"})
	u.now(t)

	table, err := loadPorts(u.home, a.addr)
	if _, isGone := table.gone[table.key("db")]; err != nil || !isGone || len(table.gone) != 1 {
		t.Fatalf("gone: %v, %v", table.gone, err)
	}
	if err := table.write(goneFile, map[string]time.Time{table.key("db"): time.Now().AddDate(-1, 0, 0)}); err != nil {
		t.Fatal(err)
	}

	u.now(t)
	if err := table.read(); err != nil || len(table.ports)+len(table.gone) != 1 {
		t.Errorf("the table has %+v: %v", table, err)
	}
}

func TestPortIsNotChosenWithoutAnAnswerOfUp(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	silent, err := listenUp(agent.Store.home)
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	go func() {
		if c, err := silent.Accept(); err == nil {
			_, _ = c.Read(make([]byte, 64)) // without a Unix socket, this proves the key first
			_ = c.Close()
		}
	}()

	if stored, err := agent.ChoosePorts(t.Context(), map[string]int{"db": AnyPort}); err == nil {
		t.Errorf("stored %v, although the ports of curfew up are unknown", stored)
	}
}
