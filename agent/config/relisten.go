// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"net/netip"
	"slices"
)

// This file compares the listeners of a running agent with new ones. A reload and an upgrade open the new addresses
// before they close the old ones, so only a restart can apply one that overlaps an open one.

// OverlapError means that a new address overlaps one on which the agent listens.
type OverlapError struct {
	Owner string // such as `service "db"`
	New   netip.AddrPort
	Open  netip.AddrPort
}

func (e *OverlapError) Error() string {
	return fmt.Sprintf("%s can't listen on %s while %s is open", e.Owner, e.New, e.Open)
}

// CheckOverlap returns an *OverlapError if an agent that listens as c says can't open an address of next.
func (c *Config) CheckOverlap(next *Config) error {
	open := listenerSet{}
	for _, l := range listeners(c) {
		open.add(l)
	}

	for _, l := range c.addedListeners(next) {
		if other, found := open.overlapping(l.addr); found {
			return &OverlapError{Owner: l.owner, New: l.addr, Open: other.addr}
		}
	}
	return nil
}

// TryListeners is CheckOverlap, but also opens each new address for a moment.
func (c *Config) TryListeners(next *Config) error {
	if err := c.CheckOverlap(next); err != nil {
		return err
	}

	for _, l := range c.addedListeners(next) {
		if err := l.try(); err != nil {
			return fmt.Errorf("%s: %w", l.owner, err)
		}
	}
	return nil
}

// addedListeners returns the listeners of next whose addresses c doesn't have.
func (c *Config) addedListeners(next *Config) []listener {
	kept := map[netip.AddrPort]bool{}
	for _, l := range listeners(c) {
		kept[l.addr] = true
	}
	return slices.DeleteFunc(listeners(next), func(l listener) bool { return kept[l.addr] || l.addr.Port() == 0 })
}
