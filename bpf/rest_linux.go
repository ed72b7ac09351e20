// SPDX-License-Identifier: Apache-2.0

package bpf

import "time"

// longestRest limits the time without a sweep. It covers what the programs cannot see: a "curfew kill --local" that was
// interrupted before its own sweep, and sockets that a pass has missed. See WATCH_BELOW_NS in walk.h.
const longestRest = 10 * time.Second

// SweepWanted reports whether a sweep may have work. If so, the caller must sweep. A sweep reads the kernel's whole table
// of TCP sockets, which takes milliseconds even if that is empty.
//
// A sweep has no work if the proxy process has made no request since the last one, and that found no socket that has
// ended or ends soon. When in doubt, SweepWanted returns true.
func (o *Objects) SweepWanted() bool {
	var key, wanted uint32
	now := Now()
	if err := o.maps.SweepWanted.Lookup(&key, &wanted); err == nil && wanted == 0 && now.Sub(o.lastWanted) < longestRest {
		return false
	}
	o.lastWanted = now
	_ = o.maps.SweepWanted.Put(&key, uint32(0)) // after an error the next sweep is wanted, too
	return true
}
