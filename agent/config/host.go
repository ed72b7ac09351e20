// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"fmt"
	"net"
	"os/user"
	"strconv"
	"sync"
	"syscall"
)

// LookupUser returns the IDs of the user of the proxy process. A number needs no entry in /etc/passwd. The error is a *Problem.
func LookupUser(name string) (uid, gid uint32, err error) {
	u, err := user.Lookup(name)
	if err != nil {
		if n, numErr := strconv.ParseUint(name, 10, 32); numErr == nil && n != 0 {
			return uint32(n), uint32(n), nil
		}
		return 0, 0, &Problem{Key: "user", Message: fmt.Sprintf("this host has no user %q for the proxy process", name),
			Hint: fmt.Sprintf("create it with: useradd --system --no-create-home --shell /usr/sbin/nologin %s; "+
				"or choose another user", name)}
	}
	id, err1 := strconv.ParseUint(u.Uid, 10, 32)
	group, err2 := strconv.ParseUint(u.Gid, 10, 32)
	if err := errors.Join(err1, err2); err != nil {
		return 0, 0, &Problem{Key: "user", Message: fmt.Sprintf("user %q can't run the proxy process: %v", name, err)}
	}
	if id == 0 {
		return 0, 0, &Problem{Key: "user", Message: fmt.Sprintf("%q is root, and the proxy process must "+
			"not run as root", name), Hint: "choose another user"}
	}
	return uint32(id), uint32(group), nil
}

// checkHost checks whether this host has the user and the addresses of the agent.
func (d *document) checkHost(c *Config, hooks Hooks) {
	if hooks.CheckUser && c.User != "" {
		if _, _, err := LookupUser(c.User); err != nil {
			p := &Problem{Message: err.Error()}
			errors.As(err, &p)
			d.wrong("user", p.Message, p.Hint)
		}
	}
	if hooks.Held == nil {
		return
	}
	held := sync.OnceValues(func() (listenerSet, bool) {
		addresses, known := hooks.Held(c.ControlSocket)
		set := listenerSet{}
		for _, a := range addresses {
			set.add(listener{addr: a})
		}
		return set, known
	})
	for _, l := range hostListeners(c) {
		if l.addr.IsValid() && l.addr.Port() != 0 {
			d.checkFree(l, held)
		}
	}
}

// hostListeners is listeners, with that of the cluster.
func hostListeners(c *Config) []listener {
	all := listeners(c)
	if c.Cluster.Enabled() {
		all = append(all, listener{key: "cluster.listen", addr: c.Cluster.Listen, udp: true})
	}
	return all
}

// checkFree reports an address that this host does not have, or on which a program other than the agent listens.
func (d *document) checkFree(l listener, held func() (set listenerSet, known bool)) {
	err := l.try()
	switch {
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		d.wrong(l.key, fmt.Sprintf("%s is not an address of this host", l.addr.Addr()), "see: ip address")
	case errors.Is(err, syscall.EADDRINUSE):
		set, known := held()
		if _, own := set.overlapping(l.addr); known && !own {
			d.wrong(l.key, fmt.Sprintf("another program is "+
				"listening on %s", l.addr), fmt.Sprintf("choose another port, or stop that program: ss -lnp 'sport = :%d'", l.addr.Port()))
		}
	}
}

// try listens on the address for a moment.
func (l listener) try() error {
	family := ""
	if l.addr.Addr().Is4() {
		family = "4"
	}
	if l.udp {
		c, err := net.ListenPacket("udp"+family, l.addr.String())
		if err != nil {
			return err
		}
		return c.Close()
	}
	c, err := net.Listen("tcp"+family, l.addr.String())
	if err != nil {
		return err
	}
	return c.Close()
}
