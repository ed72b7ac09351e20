// SPDX-License-Identifier: Apache-2.0

package main

import (
	"net"
	"time"
)

const (
	idleName = "KiB/idle connection"
	restName = "CPU at rest, % of a core"
)

// holding is the cost of the connections that a new target has accepted so far.
type holding struct {
	conns []net.Conn
	cost
	baseKiB, kiB int // the target's memory without and with the connections
}

// startHolding notes the memory of a new target, after a single connection.
func startHolding(t *trial) (h *holding, err error) {
	if _, err := t.costOf(t.client().once); err != nil {
		return nil, err
	}
	h = new(holding)
	h.baseKiB, err = t.resident()
	return h, err
}

// growTo opens connections until there are n.
func (h *holding) growTo(t *trial, n int) error {
	took, err := t.costOfConnections(func() error {
		conns, err := t.client().hold(n - len(h.conns))
		h.conns = append(h.conns, conns...)
		return err
	})
	if err != nil {
		return err
	}
	h.cpu, h.wall = h.cpu+took.cpu, h.wall+took.wall
	h.kiB, err = t.resident()
	return err
}

func (h *holding) close() { closeAll(h.conns) }

// kiBEach returns the memory per connection. It includes garbage that is not yet collected.
func (h *holding) kiBEach() float64 { return float64(h.kiB-h.baseKiB) / float64(len(h.conns)) }

func takeIdle(t *trial) error {
	h, err := startHolding(t)
	if err != nil {
		return err
	}
	defer h.close()
	if err := h.growTo(t, t.sizes.idle); err != nil {
		return err
	}
	t.values[idleName] = h.kiBEach()
	return nil
}

// The rows of the load "growth" are a figure per connection, with one of these endings.
const (
	ofFew     = ", few"
	ofMany    = ", many"
	manyToFew = ", many to few"
)

// furtherName is the memory without the garbage of the first connections, which does not grow with their number.
const furtherName = "KiB/further connection"

var growthFigures = []struct {
	name string
	of   func(*holding) float64
}{
	{"KiB/connection", (*holding).kiBEach},
	{"CPU us/connection", func(h *holding) float64 { return perUnit(h.cpu, len(h.conns)) }},
	{"elapsed us/connection", func(h *holding) float64 { return perUnit(h.wall, len(h.conns)) }},
}

func growthMetrics() (list []metric) {
	for _, f := range growthFigures {
		list = append(list, metric{name: f.name + ofFew}, metric{name: f.name + ofMany},
			metric{name: f.name + manyToFew, most: 1})
	}
	return append(list, metric{name: furtherName})
}

func takeGrowth(t *trial) error {
	h, err := startHolding(t)
	if err != nil {
		return err
	}
	defer h.close()
	if err := h.growTo(t, t.sizes.growth/10); err != nil {
		return err
	}
	few := *h
	if err := h.growTo(t, t.sizes.growth); err != nil {
		return err
	}
	t.values[furtherName] = float64(h.kiB-few.kiB) / float64(len(h.conns)-len(few.conns))
	for _, f := range growthFigures {
		t.values[f.name+ofFew], t.values[f.name+ofMany], t.values[f.name+manyToFew] = f.of(&few), f.of(h), f.of(h)/f.of(&few)
	}
	return nil
}

// takeRest measures a target without connections, once the work of its start is done.
func takeRest(t *trial) error {
	if err := pause(t.ctx, time.Second); err != nil {
		return err
	}
	before, err := t.quietCPU(t.ctx)
	if err != nil {
		return err
	}
	start := time.Now()
	if err := pause(t.ctx, t.sizes.rest); err != nil {
		return err
	}
	after, err := t.cpu()
	t.values[restName] = 100 * float64(after-before) / float64(time.Since(start))
	return err
}
