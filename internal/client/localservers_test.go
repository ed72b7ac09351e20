// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// imitateWildcards makes this system like macOS, with servers that listen on all addresses.
func imitateWildcards(t *testing.T, ports map[int]bool, err error) {
	before := wildcards
	wildcards = &wildcardGuard{list: func() (map[int]bool, error) { return ports, err }}
	t.Cleanup(func() { wildcards = before })
}

func TestNoPortTakesLocalhostFromAServer(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	port := firstPort - 3
	if _, err := agent.ChoosePorts(t.Context(), map[string]int{"db": port}); err != nil {
		t.Fatal(err)
	}
	imitateWildcards(t, map[int]bool{port: true, port - 1: true}, nil)

	_, err := agent.ChoosePorts(t.Context(), map[string]int{"db": port - 1})
	if !strings.Contains(fmt.Sprint(err), "another program is using it") {
		t.Errorf("a choice: %v", err)
	}
	for _, host := range []string{"localhost", "127.0.0.1"} {
		if listeners, err := Listen(fmt.Sprint(host, ":", port)); !isPortInUse(err) {
			closeAll(listeners)
			t.Errorf("--listen at %s: %v", host, err)
		}
	}

	// The earlier choice stays, but its port is closed for now.
	up := startUp(t, agent).now(t)
	if up.Services["db"] != "" || !strings.Contains(up.Problems["db"].Message, fmt.Sprint("port ", port, " for db")) {
		t.Errorf("curfew up: %+v", up)
	}
}

func TestOnlyUsualPortsNeedTheListOfSockets(t *testing.T) {
	noList := errors.New("no list")
	imitateWildcards(t, nil, noList)

	if usual, other := wildcards.check(5432), wildcards.check(15432); !errors.Is(usual, noList) || other != nil {
		t.Errorf("5432: %v; 15432: %v", usual, other)
	}
}

func TestAutomaticPortIsNoUsualOne(t *testing.T) {
	usualServers[firstPort] = "a server"
	defer delete(usualServers, firstPort)

	taken := map[int]string{}
	for port := firstPort + 1; port < firstPort+portCount; port++ {
		taken[port] = "another service"
	}
	if listeners := listenByName("db", taken); listeners != nil {
		closeAll(listeners)
		t.Errorf("db has port %d", portOf(listeners[0]))
	}
}
