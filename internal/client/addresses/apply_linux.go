// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// lockPath is locked while a plan is applied. Only root can open it.
const lockPath = "/run/curfew-addresses.lock"

// Apply checks a user's plan, and carries it out. It needs root.
//
// It can be interrupted at any point: a name has its line in the hosts file only while it has rules, and the next Apply
// completes or removes the rest.
func (sys System) Apply(uid uint32, p Plan) error {
	lock, err := os.OpenFile(sys.path(lockPath), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", lockPath, err)
	}

	before, err := sys.State()
	if err != nil {
		return err
	}
	next, err := sys.Check(uid, p)
	if err != nil {
		return err
	}
	if err := sys.dropOldNames(next.Names); err != nil {
		return err
	}

	if len(next.Installations) == 0 {
		return sys.removeAll(before, next)
	}
	return sys.install(before, next)
}

// dropOldNames leaves only the lines that are also in names. It fails early if the new ones cannot be written.
func (sys System) dropOldNames(names map[string]netip.Addr) error {
	hosts, err := sys.hosts()
	if err != nil || maps.Equal(hosts.own, names) {
		return err
	}

	if err := unix.Access(sys.path(hostsPath), unix.W_OK); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("can't modify %s: %w", hostsPath, err)
	}

	maps.DeleteFunc(hosts.own, func(name string, ip netip.Addr) bool { return names[name] != ip })
	return sys.setNames(hosts.own)
}

// setNames reads the hosts file again, because other programs change it, too.
func (sys System) setNames(names map[string]netip.Addr) error {
	hosts, err := sys.hosts()
	if err != nil || maps.Equal(hosts.own, names) {
		return err
	}
	return replaceFile(sys.path(hostsPath), hosts.with(names))
}

func (sys System) install(before, next State) error {
	encoded, err := json.MarshalIndent(next, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", statePath, err)
	}

	dir := sys.path(stateDir) // first, for HasLeftovers
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := os.Chmod(dir, 0o755); err != nil { // whatever the umask is
		return err
	}

	rules := next.rules()
	if err := sys.run(rules, sys.find("nft"), "-f", "-"); err != nil {
		_ = os.Remove(dir) // only an empty one
		return fmt.Errorf("load the rules: %w", err)
	}
	if err := sys.reroute(before, next); err != nil {
		return fmt.Errorf("%w; to undo the installation, run: curfew addresses --remove", err)
	}

	if err := replaceFile(sys.path(rulesPath), rules); err != nil {
		return err
	}
	if err := replaceFile(sys.path(routesPath), routing{}.changeTo(next.routing())); err != nil {
		return err
	}
	if err := replaceFile(sys.path(statePath), string(encoded)+"\n"); err != nil {
		return err
	}
	if err := sys.installUnit(); err != nil {
		return err
	}
	return sys.setNames(next.Names)
}

// reroute changes the routing, and ends the connections of removed redirects.
func (sys System) reroute(before, next State) error {
	// The resets must still reach the programs' source address.
	meanwhile := next.routing()
	meanwhile.hasSource = meanwhile.hasSource || sys.routing().hasSource
	if err := sys.setRouting(meanwhile); err != nil {
		return err
	}

	if err := sys.disconnect(before, next); err != nil {
		return err
	}
	return sys.setRouting(next.routing())
}

// removeAll deletes the directory last, for HasLeftovers.
func (sys System) removeAll(before, empty State) error {
	if err := sys.removeUnit(); err != nil {
		return err
	}

	if sys.find("nft") != "" {
		if err := sys.removeTable(before, empty); err != nil {
			return fmt.Errorf("remove the rules: %w", err)
		}
	} else if before.Probe.IsValid() && sys.loaded(before.Probe) {
		return errors.New("nft is not installed, so the rules will remain until the next reboot")
	} else if err := sys.reroute(before, empty); err != nil {
		return err
	}

	return os.RemoveAll(sys.path(stateDir))
}

// removeTable first empties the table, so that a program which connects again after its reset is not redirected.
func (sys System) removeTable(before, empty State) error {
	if err := sys.run(empty.rules(), sys.find("nft"), "-f", "-"); err != nil {
		return err
	}
	if err := sys.reroute(before, empty); err != nil {
		return err
	}
	return sys.run(dropTable, sys.find("nft"), "-f", "-")
}
