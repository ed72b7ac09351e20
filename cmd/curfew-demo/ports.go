// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"net"

	"golang.org/x/sys/unix"
)

// An agent binds its ports some time after the demo has chosen them. So they are below those that the kernel gives to
// other programs meanwhile.
const (
	firstPort = 18_500
	lastPort  = 18_999
)

// freePorts returns loopback addresses that are free for TCP, and for the cluster's UDP.
func freePorts(n int) ([]string, error) {
	var addrs []string
	var err error
	for port := firstPort; port <= lastPort; port++ {
		addr := fmt.Sprint("127.0.0.1:", port)
		if err = claim(addr); err != nil { // first, because a trial would keep another demo's agent from its port
			continue
		}
		if err = tryToListen(addr); err != nil {
			continue
		}

		addrs = append(addrs, addr)
		if len(addrs) == n {
			return addrs, nil
		}
	}
	return nil, fmt.Errorf("no free port from %d to %d: %w", firstPort, lastPort, err)
}

// claim keeps every demo from choosing an address again, until this process exits.
func claim(addr string) error {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}

	err = unix.Bind(fd, &unix.SockaddrUnix{Name: "@curfew-demo-" + addr})
	if err != nil {
		unix.Close(fd)
	}
	return err
}

func tryToListen(addr string) error {
	tcp, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	defer tcp.Close()

	udp, err := net.ListenPacket("udp", addr)
	if err != nil {
		return err
	}
	return udp.Close()
}
