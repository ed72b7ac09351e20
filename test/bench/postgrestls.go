// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/vishvananda/netlink"
)

// remoteHost is an address in the benchmark's own network namespace. By default, the agent uses TLS for a database
// unless its address is a loopback address.
const remoteHost = "10.77.0.5"

// tlsOnly admits connections to remoteHost only with TLS, so no subject can skip it.
const tlsOnly = `
hostssl all all ` + remoteHost + `/32 trust
hostnossl all all 127.0.0.1/32 trust
`

// startRemotePostgres starts a server that the subjects reach at remoteHost.
func startRemotePostgres(ctx context.Context, s *setup) (stop func(), err error) {
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return nil, err
	}
	if err := netlink.AddrReplace(lo, &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(remoteHost))}); err != nil {
		return nil, fmt.Errorf("add %s: %w", remoteHost, err)
	}

	hba := filepath.Join(s.dir, "hba.conf")
	if err := os.WriteFile(hba, []byte(tlsOnly), 0o644); err != nil {
		return nil, err
	}
	stop, err = startPostgresWith(ctx, s, "--hba_file="+hba, "--listen_addresses=127.0.0.1,"+remoteHost)
	if err != nil {
		return nil, err
	}

	s.upstream = net.JoinHostPort(remoteHost, portOf(s.upstream))
	return stop, nil
}
