// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/bpf"
)

// portHolders are programs that hold the published port of a container, while the kernel forwards its connections.
var portHolders = []string{"docker-proxy", "dockerd", "conmon", "crio"}

// Client is the other end of a direct connection.
type Client struct {
	Addr  netip.Addr    // of another host; the zero value for this one
	UID   uint32        // only on this host
	Quiet time.Duration // since it has last sent data
}

// Clients lists the server's connections, without those from some users of this host. It needs root, and its cost
// grows with all sockets and processes of the host.
func (s *Server) Clients(except []uint32) (list []Client, err error) {
	if s.isPublished() {
		return nil, errors.New("a container publishes its port")
	}

	accepted, err := bpf.Established(s.Port, 0)
	if err != nil {
		return nil, err
	}
	dialed, err := bpf.Established(0, s.Port) // second, so that it has each local client that is still connected
	if err != nil {
		return nil, err
	}

	byEnds := map[[2]netip.AddrPort]bpf.PortSocket{}
	for _, c := range dialed {
		byEnds[[2]netip.AddrPort{c.Local, c.Remote}] = c
	}

	for _, c := range accepted {
		listener, _ := listenerFor(c.Local.Addr(), s.atPort)
		client := byEnds[[2]netip.AddrPort{c.Remote, c.Local}]
		switch {
		case !slices.Contains(s.own, listener): // another server, or Curfew, at another address
		case !s.onHost(c.Remote.Addr()):
			list = append(list, Client{Addr: c.Remote.Addr(), Quiet: c.Quiet})
		case client.Inode == 0: // it has closed meanwhile
		case !slices.Contains(except, client.UID):
			list = append(list, Client{UID: client.UID, Quiet: c.Quiet})
		}
	}
	return list, nil
}

// isPublished reports whether one of portHolders has the server's listener. It ignores processes that end meanwhile.
func (s *Server) isPublished() bool {
	socket := fmt.Sprintf("socket:[%d]", s.own[0].Inode)

	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, process := range processes {
		name, _ := os.ReadFile(process + "/comm")
		if !slices.Contains(portHolders, strings.TrimSpace(string(name))) {
			continue
		}

		files, _ := filepath.Glob(process + "/fd/*")
		for _, file := range files {
			if target, _ := os.Readlink(file); target == socket {
				return true
			}
		}
	}
	return false
}
