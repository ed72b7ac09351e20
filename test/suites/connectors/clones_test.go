// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// cloneOf returns a connector on a copy of another one's disk. It reaches no server, so a user who gets to it fails.
func cloneOf(t *testing.T, original *harness.Connector, hostname, machineID string) *harness.Connector {
	dir := kit.Must(os.MkdirTemp("", "curfew-test-"))(t)
	t.Cleanup(func() { os.RemoveAll(dir) })
	kit.Check(t, exec.Command("cp", "-a", original.Dir+"/.", dir).Run())

	// On a copy of the whole disk, the directory keeps its inode.
	var home map[string]any
	path := filepath.Join(dir, "home.json")
	body := kit.Must(os.ReadFile(path))(t)
	kit.Check(t, json.Unmarshal(body, &home))
	info := kit.Must(os.Stat(dir))(t)
	home["inode"] = info.Sys().(*syscall.Stat_t).Ino
	body, _ = json.Marshal(home)
	kit.Check(t, os.WriteFile(path, body, 0))

	return &harness.Connector{Token: original.Token, Allow: []string{"127.0.0.1:1"}, Dir: dir,
		Hostname: hostname, MachineID: machineID}
}

func TestACloneGetsNoConnectionOfItsOriginal(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	m := newSite(t, service("echo", up))
	original := &harness.Connector{Token: m.ConnectorToken(t, "web*"), Allow: []string{up},
		Hostname: "Web1.Corp.Example", MachineID: "one"}
	original.Start(t)
	m.WaitConnector(t, "web1")
	reachesOriginal := func() {
		t.Helper()
		for range 12 {
			kit.Check(t, m.try("echo.web1"))
		}
	}

	t.Log("a clone with a new name and machine ID joins under its own name")
	cloneOf(t, original, "web2", "two").Start(t)
	m.WaitConnector(t, "web2")
	reachesOriginal()

	t.Log("without a name of its own, it is refused")
	failsWith(t, cloneOf(t, original, "web1", "two").Start(t), "was copied from another host")

	t.Log("the member refuses a clone that has kept all IDs")
	twin := cloneOf(t, original, "web1", "one").Start(t)
	harness.WaitText(t, "another running connector has the same key", twin.Process.Output)
	m.WaitOutput(t, "two hosts had the key for connector web1", "status")
	m.WaitOutput(t, "two hosts had the key for connector web1", "audit", "--action", "cluster")
	reachesOriginal()

	t.Log("that clone does not take over when the original stops")
	stop(t, original)
	m.WaitOutput(t, "away, last seen", "connectors", "web1")
	if strings.Contains(twin.Output(), "msg=connected") {
		t.Errorf("the clone says: %s", twin.Output())
	}

	t.Log("a clone with only a new name boots first, and gives way to the original")
	early := cloneOf(t, original, "web3", "one").Start(t)
	harness.WaitText(t, "msg=connected", early.Process.Output)
	original.Start(t)
	m.WaitConnector(t, "web1", "web3")
	reachesOriginal()
}

func TestAConnectorCanMoveOrBeRenamed(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	m := newSite(t, service("echo", up))
	c := m.connect("a", harness.Connector{Allow: []string{up}, Hostname: "old", MachineID: "one"})
	restart := func() {
		t.Helper()
		harness.WaitText(t, "msg=connected", c.Start(t).Process.Output)
		kit.Check(t, m.try("echo.a"))
		stop(t, c)
	}

	stop(t, c)
	c.Hostname = "renamed"
	restart()

	t.Log("a backup replaces its directory")
	backup := c.Dir + ".backup"
	kit.Check(t, exec.Command("cp", "-a", c.Dir, backup).Run())
	kit.Check(t, os.RemoveAll(c.Dir))
	kit.Check(t, os.Rename(backup, c.Dir))
	restart()

	c.MachineID = "two"
	note := filepath.Join(c.Dir, "home.json")
	failsWith(t, c.Start(t), "rm "+note)
	kit.Check(t, os.Remove(note))
	restart()
}

func TestARebuiltHostGetsItsNameBack(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	first := newSite(t, service("echo", up))
	second := first.add()
	host := func(token string) *harness.Connector {
		return (&harness.Connector{Token: token, Name: "web1", Allow: []string{up}}).Start(t)
	}

	replacing := first.ConnectorToken(t, "web*", "--label", "env=prod", "--replace")
	old := host(replacing)
	first.WaitConnector(t, "web1")
	second.WaitConnector(t, "web1")

	rebuilt := host(replacing)
	harness.WaitText(t, "belongs to a host that is still connected", rebuilt.Process.Output)
	stop(t, rebuilt)
	kit.Check(t, second.try("echo.web1"))

	stop(t, old)
	first.WaitOutput(t, "away, last seen", "connectors")
	failsWith(t, host(first.ConnectorToken(t, "web*", "--label", "env=prod")), "belongs to another host")
	failsWith(t, host(first.ConnectorToken(t, "web*", "--label", "env=dev", "--replace")), "has different labels")

	harness.WaitText(t, "msg=connected", rebuilt.Start(t).Process.Output)
	for _, m := range []*member{first, second} {
		harness.Eventually(t, "the rebuilt host", func() error { return m.try("echo.web1") })
	}
	first.WaitOutput(t, "gave its name to another host", "audit")
	failsWith(t, old.Start(t), "was removed")
}

func TestWrappedTokensAndCapitalsWork(t *testing.T) {
	t.Parallel()
	up := strings.Replace(peers.StartEcho(t), "127.0.0.1", "localhost", 1)
	m := newSite(t, service("echo", up))
	token := m.ConnectorToken(t, "a")

	wrapped := token[:60] + "\r\n  " + token[60:120] + " " + token[120:]
	(&harness.Connector{Token: wrapped, Allow: []string{strings.ToUpper(up)}}).Start(t)
	m.WaitConnector(t, "a")
	kit.Check(t, m.try("echo.a"))
}
