// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Supported says whether addresses can be installed on this system.
const Supported = runtime.GOOS == "linux"

const (
	hostsPath  = "/etc/hosts"
	stateDir   = "/etc/curfew-addresses"
	statePath  = stateDir + "/addresses.json"
	rulesPath  = stateDir + "/rules.nft"
	routesPath = stateDir + "/routes"
)

// System is the computer whose files and rules are read or changed.
type System struct {
	root string // the directory that stands for /
	kernel
	network
}

// kernel changes and shows the packet filter and the routing.
type kernel interface {
	run(input, program string, args ...string) error
	loaded(probe netip.Addr) bool
	routing() routing
}

// network tells where connections would go.
type network interface {
	lookUp(ctx context.Context, name string) ([]netip.Addr, error)
	source(destination netip.AddrPort) (netip.Addr, error)
}

// thisComputer is the real kernel and network.
type thisComputer struct{}

// Local returns this computer.
func Local() System { return System{root: "/", kernel: thisComputer{}, network: thisComputer{}} }

func (thisComputer) lookUp(ctx context.Context, name string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip4", name)
}

func (thisComputer) run(input, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Stdin = strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %.500s", strings.Join(cmd.Args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

func (sys System) path(name string) string { return filepath.Join(sys.root, name) }

func (sys System) has(name string) bool {
	_, err := os.Stat(sys.path(name))
	return err == nil
}

// find returns the path of a program, or "". It ignores PATH, because root runs the program at each boot.
func (sys System) find(program string) string {
	for _, dir := range []string{"/usr/sbin/", "/sbin/", "/usr/bin/", "/bin/", "/usr/local/sbin/"} {
		if sys.has(dir + program) {
			return dir + program
		}
	}
	return ""
}

// State returns what is installed. All users can read it.
func (sys System) State() (State, error) {
	content, err := os.ReadFile(sys.path(statePath))
	if errors.Is(err, fs.ErrNotExist) || !Supported {
		return State{}, nil
	}
	if err != nil {
		return State{}, err
	}

	var s State
	err = json.Unmarshal(content, &s)
	if s.Version > stateVersion {
		return State{}, &api.Error{Code: api.CodeUnavailable, Message: statePath +
			" was written by a newer version of Curfew",
			Hint: "use that version to manage addresses"}
	}
	if err == nil {
		err = s.check()
	}
	if err != nil {
		return State{}, &api.Error{Code: api.CodeUnavailable, Message: fmt.Sprintf("%s is corrupt: %v", statePath, err),
			Hint: "delete it as root; then each user must run: curfew addresses --install"}
	}
	return s, nil
}

func (sys System) hosts() (hostsFile, error) {
	if !Supported {
		return hostsFile{}, nil
	}

	content, err := os.ReadFile(sys.path(hostsPath))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return hostsFile{}, err
	}
	return parseHosts(string(content)), nil
}

// HasLeftovers reports whether there is something to remove although nothing is installed, as after an interruption.
func (sys System) HasLeftovers() bool {
	state, err := sys.State()
	if err != nil || len(state.Installations) > 0 {
		return false
	}

	hosts, _ := sys.hosts() // without the file, there are no lines
	return sys.has(stateDir) || len(hosts.own) > 0 || !sys.routing().isEmpty()
}

// Check returns the state that a user's plan would lead to, or the reason why it cannot be applied. It changes nothing.
func (sys System) Check(uid uint32, p Plan) (State, error) {
	state, err := sys.State()
	if err != nil {
		return State{}, err
	}
	hosts, err := sys.hosts()
	if err != nil {
		return State{}, err
	}

	next, err := state.with(uid, p, hosts)
	if err != nil {
		return State{}, err
	}

	if len(next.Names) > 0 && strings.Contains(hosts.rest, "\x00") {
		return State{}, &api.Error{Code: api.CodeUnavailable, Message: hostsPath + " is not a plain text file",
			Hint: "save it as UTF-8"}
	}
	if Supported && len(next.Installations) > 0 && sys.find("nft") == "" {
		return State{}, &api.Error{Code: api.CodeUnavailable, Message: "nft is not installed",
			Hint: "install the nftables package; its service doesn't need to be running"}
	}
	needsIP := !next.routing().isEmpty() || !sys.routing().isEmpty()
	if Supported && needsIP && sys.find("ip") == "" {
		return State{}, &api.Error{Code: api.CodeUnavailable, Message: "the ip command is not installed",
			Hint: "install the iproute2 package (iproute on some systems)"}
	}
	return next, nil
}

// BootCommand returns the command that root must run at each boot, or "" if systemd does that.
func (sys System) BootCommand() string {
	if sys.hasSystemd() {
		return ""
	}

	command := sys.rulesCommand()
	if routes := sys.routesCommand(); routes != "" {
		command += " && " + routes
	}
	return command
}

// rulesCommand returns the command that loads the stored nftables table.
func (sys System) rulesCommand() string { return sys.find("nft") + " -f " + rulesPath }

// routesCommand returns the command that loads the stored routing rules, or "" if there are none. It goes on after a
// rule that exists already, but then exits with 1.
func (sys System) routesCommand() string {
	if info, err := os.Stat(sys.path(routesPath)); err != nil || info.Size() == 0 {
		return ""
	}
	return sys.find("ip") + " -force -batch " + routesPath
}

// hasSystemd is sd_booted(3).
func (sys System) hasSystemd() bool {
	return sys.has("/run/systemd/system") && sys.find("systemctl") != ""
}
