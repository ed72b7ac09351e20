// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/trust/keyhome"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// A connector is its key, so a clone of its host would get its connections. As for members, there are two defences. The
// connector notes where its key is, and does not use a copy. And a member refuses the second process with one key.

// hardwareFile is where the systemd unit puts the ID of the hardware, in $RUNTIME_DIRECTORY. Only root can read the original.
const hardwareFile = "hardware-id"

var errFoundCopy = errors.New("the nodes identified this connector as a copy")

// home says where the key was made, and where it is now.
type home struct {
	path     string
	was, now keyhome.Home
}

func readHome(dir *os.File) (*home, error) {
	info, err := dir.Stat()
	if err != nil {
		return nil, err
	}

	h := &home{path: filepath.Join(dir.Name(), keyhome.File)}
	h.now = keyhome.Home{Host: thisHost(), Inode: info.Sys().(*syscall.Stat_t).Ino, Address: hostLabel()}
	h.was, err = keyhome.Read(h.path)
	return h, err
}

func thisHost() keyhome.Host {
	host := keyhome.Host{Hardware: keyhome.HashOf(keyhome.HardwareID)}
	if dir := os.Getenv("RUNTIME_DIRECTORY"); dir != "" && host.Hardware == "" {
		host.Hardware = keyhome.HashOf(filepath.Join(dir, hardwareFile))
	}

	var system unix.Statfs_t
	if unix.Statfs(keyhome.SystemID, &system) == nil && system.Type != unix.TMPFS_MAGIC { // that one lasts for one boot
		host.System = keyhome.HashOf(keyhome.SystemID)
	}
	return host
}

func (h *home) whyCopy() string { return h.was.WhyCopy(h.now) }

// isRenamed is dialout.Hello.Renamed.
func (h *home) isRenamed() bool { return h.was.FirstAddress != "" }

// renewed returns the note for a key that stays. It keeps the host's first name.
func (h *home) renewed() keyhome.Home {
	next := h.now
	if first := cmp.Or(h.was.FirstAddress, h.was.Address); first != next.Address {
		next.FirstAddress = first
	}
	return next
}

// noteHome stores where the key belongs. Only enrol may call it.
func (c *connector) noteHome(next keyhome.Home) {
	if next == c.home.was {
		return
	}

	c.home.was = next
	if err := next.Write(c.home.path); err != nil { // the connector must start on a full disk
		c.log.Warn("couldn't record this connector's host, so a copy of it could start", "error", err)
	}
}

// replaceCopiedKey joins with a new key, under another name. The old key stays until then, in case the host has only
// moved. The error says what an operator can do.
func (c *connector) replaceCopiedKey(why, token, name string) error {
	old := c.identity.now.Load()
	if old.leaf == nil { // the key has no name yet
		c.home.was = keyhome.Home{}
		if err := c.identity.makeKey(); err != nil {
			return err
		}
		return c.enrol(token, name)
	}

	refusal := fmt.Errorf("the key for connector %s was copied %s, and two hosts must not share a key", old.claims.Name, why)
	hint := fmt.Sprintf("give this host its own name and a valid token for that name; to make it a standby for %s: "+
		"rm %s; if the connector moved here and will never run on its old host again: rm %s",
		old.claims.Name, shell.Quote(c.identity.path()), shell.Quote(c.home.path))

	t, err := dialout.ParseToken(token)
	if err != nil || nameFor(t, name) == old.claims.Name {
		return problem(refusal, hint)
	}

	fresh, err := old.withNewKey()
	if err != nil {
		return err
	}
	if err := c.join(fresh, t, name); err != nil {
		return problem(fmt.Errorf("%w; %w", refusal, err), hint)
	}

	c.log.Warn("this host was a copy of another host and joined with its own key", "original", old.claims.Name)
	return nil
}

// refusedAsDuplicate handles a member that knows another running connector with this key. Further dials would get the
// other one's connections at its next restart. One member may be stolen, so its word alone affects no other member.
func (m *member) refusedAsDuplicate() {
	if !m.isRefused.CompareAndSwap(false, true) {
		return
	}

	if m.stopDialsIfConfirmed() && m.home.isRenamed() {
		elsewhere := keyhome.Home{Address: m.home.was.FirstAddress} // that makes it a copy at each start
		m.fail(errors.Join(errFoundCopy, elsewhere.Write(m.home.path)))
		return
	}

	m.log.Error("another running connector has the same key, so this one stopped dialing a node",
		"member", m.listed.Load().Name,
		"hint", "on the copy, delete "+m.identity.path()+
			" and restart the connector with its own name; if this host is the original, restart its connector afterward")
}

// stopDialsIfConfirmed stops the dials to all members, if two of them or the only one have refused this connector. A
// member that is down could otherwise meet the copy first when it returns.
func (c *connector) stopDialsIfConfirmed() (confirmed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	refusals := 0
	for _, m := range c.members {
		if m.isRefused.Load() {
			refusals++
		}
	}
	if refusals < min(2, len(c.members)) {
		return false
	}

	c.isCopy.Store(true)
	return true
}

// mayDial is false if this connector counts as a copy, at the member or at all.
func (m *member) mayDial() bool { return !m.isRefused.Load() && !m.isCopy.Load() }
