// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

const (
	alice = 1000
	bob   = 1001
)

// fakeSystem has its files in a directory, and runs no program.
type fakeSystem struct {
	System
	t        *testing.T
	rules    string   // what nft has last loaded
	commands []string // without the paths of their programs
	failing  string   // the beginning of commands that fail
	dns      map[string][]netip.Addr
	asked    []string // the names that were looked up
	offline  bool
	routed   bool // the kernel has the routing of the stored state
}

func newFakeSystem(t *testing.T, hosts string) *fakeSystem {
	f := &fakeSystem{t: t}
	f.System = System{root: t.TempDir(), kernel: f, network: f}

	for _, name := range []string{"/usr/sbin/nft", "/usr/bin/systemctl", "/run/systemd/system/a", "/etc/systemd/system/a"} {
		f.write(name, "")
	}
	f.write("/usr/sbin/ip", "")
	f.write(hostsPath, hosts)
	return f
}

func (f *fakeSystem) routing() routing {
	if state, _ := f.State(); f.routed {
		return state.routing()
	}
	return routing{}
}

func (f *fakeSystem) loaded(probe netip.Addr) bool {
	return strings.Contains(f.rules, " "+probe.String()+" ")
}

func (f *fakeSystem) lookUp(_ context.Context, name string) ([]netip.Addr, error) {
	f.asked = append(f.asked, name)
	if f.dns[name] == nil {
		return nil, errors.New("no such host")
	}
	return f.dns[name], nil
}

func (f *fakeSystem) source(to netip.AddrPort) (netip.Addr, error) {
	if f.offline && !to.Addr().IsLoopback() {
		return netip.Addr{}, unix.ENETUNREACH
	}
	return to.Addr(), nil
}

func (f *fakeSystem) run(input, program string, args ...string) error {
	command := filepath.Base(program) + " " + strings.Join(args, " ")
	f.commands = append(f.commands, command)
	if f.failing != "" && strings.HasPrefix(command, f.failing) {
		return errors.New("it has failed")
	}

	switch filepath.Base(program) {
	case "nft":
		f.rules = input
	case "ip":
		f.routed = true
	}
	return nil
}

func (f *fakeSystem) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fakeSystem) write(name, content string) {
	f.must(errors.Join(os.MkdirAll(filepath.Dir(f.path(name)), 0o755), os.WriteFile(f.path(name), []byte(content), 0o644)))
}

func (f *fakeSystem) read(name string) string {
	content, err := os.ReadFile(f.path(name))
	f.must(err)
	return string(content)
}

// planOf gives each address a service and a port.
func planOf(agent string, addresses ...string) Plan {
	p := Plan{Agent: agent}
	for i, text := range addresses {
		r := Redirect{KnownAs: text, Service: fmt.Sprint("s", i), Port: uint16(20000 + i)}
		if ip, ok := r.address().IP(); ok {
			r.Real = []netip.Addr{ip}
		}
		p.Redirects = append(p.Redirects, r)
	}
	return p
}

func TestHostsFileIsRestoredExactly(t *testing.T) {
	for _, hosts := range []string{"", "\n", "127.0.0.1 localhost", "127.0.0.1 localhost\r\n::1 localhost\r\n",
		"\ufeff# caf\xe9\n10.0.0.1 a # curfew addresses\n127.64.0.1 b\n# 127.64.0.2 c # curfew addresses\n"} {
		f := newFakeSystem(t, hosts)
		for range 2 {
			f.must(f.Apply(alice, planOf("gw:1", "db:1", "db:2", "10.0.0.5:1")))
		}

		line, rest, _ := strings.Cut(f.read(hostsPath), "\n")
		if !strings.HasSuffix(line, " db # curfew addresses") || rest != hosts {
			t.Errorf("%q has become %q", hosts, f.read(hostsPath))
		}

		f.must(f.Apply(alice, Plan{}))
		if got := f.read(hostsPath); got != hosts || f.rules != dropTable || f.HasLeftovers() || f.has(unitPath) {
			t.Errorf("%q has become %q, with the rules %q", hosts, got, f.rules)
		}
	}
}

func FuzzHostsFile(f *testing.F) {
	f.Add("a\r\n127.64.0.1\tDB  #  curfew addresses \r\n10.0.0.1 b")
	f.Fuzz(func(t *testing.T, content string) {
		names := map[string]netip.Addr{"db": netip.MustParseAddr("127.64.0.9")}
		before := parseHosts(content)
		after := parseHosts(before.with(names))
		if !maps.Equal(after.own, names) || after.rest != before.rest {
			t.Errorf("%q has become %q", content, before.with(names))
		}
	})
}

func TestEditsOfOthersStay(t *testing.T) {
	f := newFakeSystem(t, "127.0.0.1 localhost\n")
	f.must(f.Apply(alice, planOf("gw:1", "a:1", "b:1")))
	f.write(hostsPath, strings.ReplaceAll(f.read(hostsPath), "addresses\n", "addresses\r\n10.0.0.1 printer\r\n"))

	f.must(f.Apply(alice, Plan{}))
	if got := f.read(hostsPath); got != "10.0.0.1 printer\r\n10.0.0.1 printer\r\n127.0.0.1 localhost\n" {
		t.Errorf("got %q", got)
	}
}

func TestHostsFileKeepsItsLinkAndMode(t *testing.T) {
	f := newFakeSystem(t, "")
	f.write("/etc/real", "127.0.0.1 localhost\n")
	f.write("/etc/real.curfew-new", "left by an interruption")
	f.must(errors.Join(os.Remove(f.path(hostsPath)), os.Symlink("real", f.path(hostsPath))))
	f.must(os.Chmod(f.path("/etc/real"), 0o664))

	f.must(f.Apply(alice, planOf("gw:1", "db:1")))
	info, err := os.Lstat(f.path("/etc/real"))
	f.must(err)
	if info.Mode() != 0o664 || !strings.Contains(f.read("/etc/real"), " db ") || f.has("/etc/real.curfew-new") {
		t.Errorf("mode %v, content %q", info.Mode(), f.read("/etc/real"))
	}
}

func TestNamesKeepAddressesThatNobodyElseHas(t *testing.T) {
	usual := freeAddress("db", nil)
	f := newFakeSystem(t, usual.String()+" other\n")
	f.must(f.Apply(alice, planOf("gw:1", "db:1")))
	line, _, _ := strings.Cut(f.read(hostsPath), "\n")

	f.write(hostsPath, "")
	f.must(f.Apply(alice, planOf("gw:1", "db:1")))
	if strings.HasPrefix(line, usual.String()+" ") || f.read(hostsPath) != line+"\n" {
		t.Errorf("first %q, then %q", line, f.read(hostsPath))
	}
}

func TestRootTrustsNoPlan(t *testing.T) {
	one := func(redirect string) string { return `{"agent": "gw:1", "redirects": [{` + redirect + `}]}` }
	const rest = `"service": "s", "local_port": 1, `
	for plan, want := range map[string]string{
		one(rest + `"known_as": "a\n0.0.0.0 bank:1"`):                            "only contain letters",
		one(rest + `"known_as": "localhost:1"`):                                  "own computer",
		one(rest + `"known_as": "DB:1"`):                                         "written as db:1",
		one(rest + `"known_as": "printer:1"`):                                    "line 1 of /etc/hosts",
		one(rest + `"known_as": "gw:2"`):                                         "gw must keep its real address",
		one(rest + `"known_as": "10.0.0.1:1"`):                                   "only 10.0.0.1",
		one(rest + `"known_as": "db:1", "real_addresses": ["127.0.0.1"]`):        "own computer",
		one(rest + `"known_as": "db:1", "real_addresses": ["fe80::1%a\nflush"]`): "IPv6",
		one(rest + `"known_as": "db:1", "real_addresses": [""]`):                 "IPv6",
		one(`"known_as": "db:1", "service": "a b", "local_port": 1`):             "valid service name",
		one(`"known_as": "db:1", "service": "s"`):                                "no local port",
		`{"agent": "gw:1\n"}`:                                                    "not a valid agent address",
		`{"uid": 0}`:                                                             "unknown field",
		strings.Repeat(" ", maxPlanBytes) + "{}":                                 "read the plan",
		one(strings.Repeat("}, {", maxRedirects)):                                "more than 1024",
	} {
		f := newFakeSystem(t, "10.0.0.9 printer\n")
		p, err := ReadPlan(strings.NewReader(plan))
		if err == nil {
			err = f.Apply(alice, p)
		}
		if !strings.Contains(fmt.Sprint(err), want) || f.commands != nil || f.HasLeftovers() {
			t.Errorf("%.100s: got %v after %v, want %q", plan, err, f.commands, want)
		}
	}
}

func TestSeveralAgentsAndUsers(t *testing.T) {
	f := newFakeSystem(t, "")
	first := planOf("prod:1", "db:1", "10.0.0.5:1", "node:2")
	first.Redirects[2].Real = []netip.Addr{netip.MustParseAddr("10.0.0.6")}
	f.must(f.Apply(alice, first))

	for _, tc := range []struct {
		uid  uint32
		plan Plan
		want string
	}{
		{alice, planOf("test:1", "new:1", "db:1"), "db:1 already points to s0 at prod:1"},
		{alice, planOf("test:1", "10.0.0.5:1"), "10.0.0.5:1 already points to s1 at prod:1"},
		{alice, planOf("test:1", "10.0.0.6:2"), "node:2 already points to s2 at prod:1"},
		{bob, planOf("test:1", "prod:2"), "prod must keep its real address"},
		{bob, planOf("test:1", "node:3"), "node must keep its real address"},
		{alice, planOf("test:1", "db:2"), "<nil>"},
		{bob, planOf("test:1", "db:1", "10.0.0.5:1"), "<nil>"},
	} {
		if err := f.Apply(tc.uid, tc.plan); !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("%+v: got %v", tc, err)
		}
	}

	f.must(f.Apply(alice, Plan{Agent: "prod:1"}))
	if strings.Count(f.rules, "skuid 1000") != 1 || strings.Count(f.rules, "skuid 1001") != 2 {
		t.Errorf("without one agent:\n%s", f.rules)
	}

	f.must(f.Apply(alice, Plan{}))
	if strings.Contains(f.rules, "skuid 1000") || !strings.Contains(f.read(hostsPath), " db ") {
		t.Errorf("without alice:\n%s%s", f.rules, f.read(hostsPath))
	}
}

func TestBootUnit(t *testing.T) {
	f := newFakeSystem(t, "")
	f.must(f.Apply(alice, planOf("gw:1", "db:1")))
	if !strings.Contains(f.read(unitPath), "\nExecStart=/usr/sbin/nft -f "+rulesPath+"\n") || f.read(rulesPath) != f.rules {
		t.Errorf("%s%s", f.read(unitPath), f.read(rulesPath))
	}

	f.must(f.Apply(alice, Plan{}))
	want := "[nft -f - systemctl enable " + unitName + " systemctl disable --now " + unitName +
		" systemctl daemon-reload nft -f - nft -f -]"
	if got := fmt.Sprint(f.commands); got != want || f.BootCommand() != "" {
		t.Errorf("got %s\nwant %s", got, want)
	}

	f.must(os.RemoveAll(f.path("/run/systemd")))
	f.must(f.Apply(alice, planOf("gw:1", "db:1")))
	if f.has(unitPath) || f.BootCommand() != "/usr/sbin/nft -f "+rulesPath {
		t.Errorf("without systemd, the command is %q", f.BootCommand())
	}
}

func TestTableFollowsEachFlushOfTheFirewall(t *testing.T) {
	f := newFakeSystem(t, "")
	f.must(f.Apply(alice, planOf("gw:1", "db:1")))
	for _, step := range []string{"ExecStartPost", "ExecReload", "ExecStopPost"} {
		if text := f.read(dropInPath); !strings.Contains(text, "\n"+step+"=-/usr/sbin/nft -f "+rulesPath+"\n") {
			t.Errorf("%s is missing in\n%s", step, text)
		}
	}

	const foreign = dropInDir + "/override.conf"
	f.write(foreign, "")
	f.must(f.Apply(alice, Plan{}))
	if f.has(dropInPath) || !f.has(foreign) {
		t.Errorf("our drop-in is left: %t; that of the operator: %t", f.has(dropInPath), f.has(foreign))
	}
}

func TestDropInIsRemovedWithoutItsUnit(t *testing.T) {
	f := newFakeSystem(t, "")
	f.must(f.Apply(alice, planOf("gw:1", "db:1")))
	f.must(os.Remove(f.path(unitPath)))

	f.must(f.Apply(alice, Plan{}))
	if f.has(dropInDir) {
		t.Errorf("%s is left", dropInDir)
	}
}

func TestRoutingRulesAreLoadedAtBoot(t *testing.T) {
	const load = "/usr/sbin/ip -force -batch " + routesPath

	f := newFakeSystem(t, "")
	f.must(f.Apply(alice, planOf("gw:1", "db:1", "10.0.0.1:2")))
	if !strings.Contains(f.read(unitPath), "\nExecStart=-"+load+"\n") {
		t.Errorf("the unit is\n%s", f.read(unitPath))
	}

	f.must(os.RemoveAll(f.path("/run/systemd")))
	if !strings.HasSuffix(f.BootCommand(), " && "+load) {
		t.Errorf("without systemd, the command is %q", f.BootCommand())
	}
}

func TestChangeTouchesOnlyItsOwnAddresses(t *testing.T) {
	stateOf := func(addresses ...string) State {
		return State{Installations: []Installation{{UID: alice, Plan: planOf("gw:1", addresses...)}}}
	}
	before := stateOf("10.0.0.1:1", "10.0.0.2:2")
	next := stateOf("10.0.0.3:65535", "10.0.0.2:2")

	script := before.routing().changeTo(next.routing())
	if strings.Count(script, "\n") != 2 || strings.Count(script, " to 10.0.0.1 ") != 2 {
		t.Errorf("the script is\n%s", script)
	}

	source := sourceFor(netip.MustParseAddrPort("10.0.0.1:1"))
	want := fmt.Sprintf("[( dst %s and sport = :%d )]", source, before.Installations[0].Redirects[0].Port)
	if got := fmt.Sprint(removedSockets(before, next)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestFailedInstallAddsNoName(t *testing.T) {
	for want, spoil := range map[string]func(*fakeSystem){
		"nft is not installed":      func(f *fakeSystem) { f.must(os.Remove(f.path("/usr/sbin/nft"))) },
		"load the rules":            func(f *fakeSystem) { f.failing = "nft" },
		"it has failed":             func(f *fakeSystem) { f.failing = "systemctl" },
		"not a plain text":          func(f *fakeSystem) { f.write(hostsPath, "\xff\xfe1\x002\x007\x00") },
		"is corrupt":                func(f *fakeSystem) { f.write(statePath, `{"installations": [{"agent": "gw:1"}]}`) },
		"a newer version of Curfew": func(f *fakeSystem) { f.write(statePath, `{"version": 2, "installations": 1}`) },
	} {
		f := newFakeSystem(t, "127.0.0.1 localhost\n")
		spoil(f)
		before := f.read(hostsPath)

		err := f.Apply(alice, planOf("gw:1", "db:1"))
		if !strings.Contains(fmt.Sprint(err), want) || f.read(hostsPath) != before {
			t.Errorf("got %v and %q, want %q", err, f.read(hostsPath), want)
		}
	}
}
