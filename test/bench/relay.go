// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/tls"
	"fmt"
	"time"
)

const (
	newName         = "CPU us/new connection"
	newRateName     = "new connections/s"
	postQuantumName = "CPU us/new connection, post-quantum"
	downName        = "CPU s/GB down"
	upName          = "CPU s/GB up"
	downRateName    = "MB/s down"
	upRateName      = "MB/s up"
)

func takeNew(t *trial) error { return newConnections(t, newName, tls.X25519) }

func takeNewPostQuantum(t *trial) error {
	return newConnections(t, postQuantumName, tls.X25519MLKEM768)
}

// newConnections measures connections of a client that offers only one key exchange. A tenth more warm the target up.
func newConnections(t *trial, name string, exchange tls.CurveID) error {
	c := t.client()
	c.config.CurvePreferences = []tls.CurveID{exchange}
	if _, err := t.costOfConnections(func() error { return c.connections(t.sizes.opened / 10) }); err != nil {
		return err
	}
	took, err := t.costOfConnections(func() error { return c.connections(t.sizes.opened) })
	t.values[name] = perUnit(took.cpu, t.sizes.opened)
	if name == newName {
		t.values[newRateName] = float64(t.sizes.opened) / took.wall.Seconds()
	}
	return err
}

var bulkMetrics = []metric{
	{name: downName, goal: 0.7},
	{name: upName, goal: 0.7},
	{name: downRateName, more: true, goal: 1},
	{name: upRateName, more: true, goal: 1},
}

func takeBulk(t *trial) error {
	c := t.client()
	for _, bulk := range []struct {
		cpu, rate string
		work      func(mib int) error
	}{{downName, downRateName, c.down}, {upName, upRateName, c.up}} {
		took, err := t.costOf(func() error { return bulk.work(t.sizes.bulkMiB) })
		if err != nil {
			return fmt.Errorf("%s: %w", bulk.rate, err)
		}
		bytes := float64(t.sizes.bulkMiB << 20)
		t.values[bulk.cpu], t.values[bulk.rate] = took.cpu.Seconds()*1e9/bytes, bytes/1e6/took.wall.Seconds()
	}
	return nil
}

// requestConns are the numbers of connections for measurements of requests. Each connection has one request at a time.
var requestConns = []int{1, 32, 128}

func requestMetrics(conns []int) (list []metric) {
	for _, n := range conns {
		list = append(list,
			metric{name: overConns("requests/s", n), more: true, goal: 1.1},
			metric{name: overConns("CPU us/request", n), goal: 0.8},
			metric{name: overConns("median us/request", n), goal: 1},
			metric{name: overConns("p99 us/request", n)})
	}
	return list
}

func overConns(what string, n int) string { return fmt.Sprintf("%s, %d conns", what, n) }

func takeRequests(t *trial) error { return takeRequestsOver(t, requestConns) }

func takeRequestsOver(t *trial, conns []int) error {
	for _, n := range conns {
		if err := requests(t, n); err != nil {
			return fmt.Errorf("requests over %d connections: %w", n, err)
		}
	}
	return nil
}

// requests measures small requests over n connections.
func requests(t *trial, n int) error {
	c := t.client()
	conns, err := c.hold(n)
	if err != nil {
		return err
	}
	defer closeAll(conns)
	count := t.sizes.requests
	if n == 1 {
		count /= 4 // requests are sent one after the other
	}
	var each []time.Duration
	took, err := t.costOf(func() (err error) {
		each, err = c.requests(conns, count)
		return err
	})
	if err != nil {
		return err
	}
	t.values[overConns("requests/s", n)] = float64(len(each)) / took.wall.Seconds()
	t.values[overConns("CPU us/request", n)] = perUnit(took.cpu, len(each))
	t.values[overConns("median us/request", n)] = perUnit(each[len(each)/2], 1)
	t.values[overConns("p99 us/request", n)] = perUnit(each[len(each)*99/100], 1)
	return nil
}
