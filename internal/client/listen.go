// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"syscall"
)

// listenTCP opens a port without MPTCP, whose sockets lack the options that holdClosedSockets and tcpstate need.
func listenTCP(address string) (net.Listener, error) {
	_, port, _ := net.SplitHostPort(address) // Listen reports a wrong address
	number, _ := net.LookupPort("tcp", port)
	if err := wildcards.check(number); err != nil {
		return nil, err
	}

	var config net.ListenConfig
	config.SetMultipathTCP(false)
	return config.Listen(context.Background(), "tcp", address)
}

// listenLocal opens a port on 127.0.0.1.
func listenLocal(port int) (net.Listener, error) { return listenTCP("127.0.0.1:" + strconv.Itoa(port)) }

// hasIPv6 reports whether this computer has ::1.
var hasIPv6 = sync.OnceValue(func() bool { return isFreeOnIPv6(0) })

// listenLocalhost opens a port on 127.0.0.1 and ::1, because localhost means both. If only the second fails, it returns
// the first listener with the error.
func listenLocalhost(port int) ([]net.Listener, error) {
	first, err := listenLocal(port)
	if err != nil {
		return nil, err
	}
	if !hasIPv6() {
		return []net.Listener{first}, nil
	}

	second, err := listenTCP("[::1]:" + strconv.Itoa(portOf(first)))
	if err != nil {
		return []net.Listener{first}, err
	}
	return []net.Listener{first, second}, nil
}

// isFreeOnIPv6 reports whether a port can be opened on ::1.
func isFreeOnIPv6(port int) bool {
	l, err := listenTCP("[::1]:" + strconv.Itoa(port))
	return err == nil && l.Close() == nil
}

// listenWhole is listenLocalhost for a port that must be free at both addresses. Zero means any.
func listenWhole(port int) ([]net.Listener, error) {
	const attempts = 10

	for attempt := 1; ; attempt++ {
		listeners, err := listenLocalhost(port)
		if err == nil {
			return listeners, nil
		}

		closeAll(listeners)
		if port != 0 || attempt == attempts {
			return nil, err
		}
	}
}

// Listen opens the listeners for Tunnel.Serve at a host:port. With localhost, they are on 127.0.0.1 and ::1.
func Listen(address string) ([]net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if number, notANumber := strconv.Atoi(port); err == nil && notANumber == nil && host == "localhost" {
		return listenAtName(number)
	}

	l, err := listenTCP(address)
	if err != nil {
		return nil, fmt.Errorf("open the local port: %w", err)
	}
	return []net.Listener{l}, nil
}

// listenAtName opens a port of localhost. One that the user has named works without ::1, if another program has that.
func listenAtName(port int) ([]net.Listener, error) {
	if port == 0 {
		return listenWhole(port)
	}

	listeners, err := listenLocalhost(port)
	if len(listeners) > 0 {
		return listeners, nil
	}
	return nil, err
}

// isPortInUse reports whether a listener has failed because another one has its address.
func isPortInUse(err error) bool {
	const windowsAddressInUse = 10048 // package syscall has a made-up EADDRINUSE there

	errno, _ := errors.AsType[syscall.Errno](err)
	return errno == syscall.EADDRINUSE || errno == windowsAddressInUse
}

func portOf(l net.Listener) int { return l.Addr().(*net.TCPAddr).Port }

func closeAll(listeners []net.Listener) {
	for _, l := range listeners {
		_ = l.Close() // nobody uses it
	}
}
