// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"text/tabwriter"
	"time"
)

// metric defines a metric and its goal.
type metric struct {
	name string
	more bool    // larger values are better
	goal float64 // ratio to the best peer: a maximum, or a minimum if more is true; 0: no goal
	most float64 // absolute maximum; 0: none
}

var metrics = append([]metric{
	{name: newName, goal: 0.7},
	{name: idleName, most: 6},
	{name: downName, goal: 0.9},
	{name: upName, goal: 0.9},
	{name: downRateName, more: true, goal: 1},
	{name: upRateName, more: true, goal: 1},
}, requestMetrics()...)

const (
	idleName     = "KiB/idle connection"
	newName      = "CPU us/new connection"
	downName     = "CPU s/GB down"
	upName       = "CPU s/GB up"
	downRateName = "MB/s down"
	upRateName   = "MB/s up"
)

// requestConns are the numbers of connections for measurements of requests. Each connection has one request at a time.
var requestConns = []int{1, 32, 128}

func requestMetrics() (list []metric) {
	for _, n := range requestConns {
		list = append(list,
			metric{name: overConns("requests/s", n), more: true, goal: 1},
			metric{name: overConns("CPU us/request", n), goal: 0.9},
			metric{name: overConns("median us/request", n), goal: 1},
			metric{name: overConns("p99 us/request", n)})
	}
	return list
}

func overConns(what string, n int) string { return fmt.Sprintf("%s, %d conns", what, n) }

// takeAll measures all metrics of a target. New connections come first, because they also allocate memory that the process keeps. Bulk
// transfers come after the measurement of memory.
func takeAll(l load, t *target, c *client) (map[string]float64, error) {
	v := make(map[string]float64)
	took, err := costOf(t, func() error { return c.connections(l.opened) })
	if err != nil {
		return nil, fmt.Errorf("new connections: %w", err)
	}
	v[newName] = perUnit(took.cpu, l.opened)
	if v[idleName], err = idleMemory(l, t, c); err != nil {
		return nil, fmt.Errorf("idle connections: %w", err)
	}
	for _, bulk := range []struct {
		cpu, rate string
		work      func(mib int) error
	}{{downName, downRateName, c.down}, {upName, upRateName, c.up}} {
		took, err := costOf(t, func() error { return bulk.work(l.bulkMiB) })
		if err != nil {
			return nil, fmt.Errorf("%s: %w", bulk.rate, err)
		}
		bytes := float64(l.bulkMiB << 20)
		v[bulk.cpu], v[bulk.rate] = took.cpu.Seconds()*1e9/bytes, bytes/1e6/took.wall.Seconds()
	}
	for _, n := range requestConns {
		if err := requests(l, t, c, n, v); err != nil {
			return nil, fmt.Errorf("requests over %d connections: %w", n, err)
		}
	}
	return v, nil
}

// requests measures small requests over n connections.
func requests(l load, t *target, c *client, n int, into map[string]float64) error {
	conns, err := c.hold(n)
	defer closeAll(conns)
	if err != nil {
		return err
	}
	count := l.requests
	if n == 1 {
		count /= 4 // requests are sent one after the other
	}
	var each []time.Duration
	took, err := costOf(t, func() (err error) {
		each, err = c.requests(conns, count)
		return err
	})
	if err != nil {
		return err
	}
	into[overConns("requests/s", n)] = float64(len(each)) / took.wall.Seconds()
	into[overConns("CPU us/request", n)] = perUnit(took.cpu, len(each))
	into[overConns("median us/request", n)] = perUnit(each[len(each)/2], 1)
	into[overConns("p99 us/request", n)] = perUnit(each[len(each)*99/100], 1)
	return nil
}

// cost is the CPU time of the target and the elapsed time.
type cost struct{ cpu, wall time.Duration }

func costOf(t *target, work func() error) (cost, error) {
	before, err := t.cpu()
	if err != nil {
		return cost{}, err
	}
	start := time.Now()
	if err := work(); err != nil {
		return cost{}, err
	}
	wall := time.Since(start)
	after, err := t.cpu()
	return cost{after - before, wall}, err
}

// perUnit returns microseconds per unit.
func perUnit(d time.Duration, n int) float64 {
	return float64(d) / float64(time.Microsecond) / float64(n)
}

// idleMemory returns the memory per idle connection. Each connection has had one request. The first tenth does not count.
// It needs thousands of connections, because the garbage of the agent's heap varies by megabytes.
func idleMemory(l load, t *target, c *client) (float64, error) {
	first, err := c.hold(l.idle / 10)
	defer closeAll(first)
	if err != nil {
		return 0, err
	}
	before, err := t.resident()
	if err != nil {
		return 0, err
	}
	conns, err := c.hold(l.idle)
	defer closeAll(conns)
	if err != nil {
		return 0, err
	}
	after, err := t.resident()
	return float64(after-before) / float64(l.idle), err
}

// results has the values of all rounds, by subject and metric.
type results map[string]map[string][]float64

func (r results) add(subject, metric string, v float64) {
	if r[subject] == nil {
		r[subject] = make(map[string][]float64)
	}
	r[subject][metric] = append(r[subject][metric], v)
}

func median(v []float64) float64 {
	if len(v) == 0 {
		return math.NaN()
	}
	v = slices.Clone(v)
	slices.Sort(v)
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2
}

// printTable compares the first subject with its best peer and with the goals. The column "no gate" is the first subject with enforcement in
// user space. The difference is the cost of the gate.
func printTable(w io.Writer, r results) {
	tw := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	defer tw.Flush()
	fmt.Fprint(tw, "metric")
	for _, s := range subjects {
		if r[s.name] != nil {
			fmt.Fprintf(tw, "\t%s", s.name)
		}
	}
	fmt.Fprintln(tw, "\tratio to best peer\tgoal\t")
	for _, m := range metrics {
		if len(r[subjects[0].name][m.name]) == 0 {
			continue // of another load
		}
		fmt.Fprint(tw, m.name)
		ours, best := math.NaN(), math.NaN()
		for i, s := range subjects {
			if r[s.name] == nil {
				continue
			}
			v := median(r[s.name][m.name])
			fmt.Fprintf(tw, "\t%.3g", v)
			switch {
			case i == 0:
				ours = v
			case !s.ours && (math.IsNaN(best) || m.more == (v > best)):
				best = v
			}
		}
		if math.IsNaN(ours) || math.IsNaN(best) {
			fmt.Fprintln(tw, "\t\t\t") // no peer to compare with
			continue
		}
		fmt.Fprintf(tw, "\t%.2f\t%s\t\n", ours/best, m.verdict(ours, best))
	}
}

func (m metric) verdict(ours, best float64) string {
	var goal string
	met := true
	switch {
	case m.most != 0:
		goal, met = fmt.Sprintf("at most %.2g", m.most), ours <= m.most
	case m.goal != 0 && m.more:
		goal, met = fmt.Sprintf("at least %.2g of it", m.goal), ours >= m.goal*best
	case m.goal != 0:
		goal, met = fmt.Sprintf("at most %.2g of it", m.goal), ours <= m.goal*best
	default:
		return ""
	}
	if met {
		return goal + ": met"
	}
	return goal + ": MISSED"
}
