// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"fmt"

	"github.com/curfew-proxy/curfew/internal/session"
)

// killRounds is how often Killer tries to destroy a socket.
const killRounds = 3

// Killer destroys sockets for the proxy process, which may be compromised. So it destroys only sockets that were created in
// the gated cgroup. Then it checks that they are gone. It works in the network namespace in which it
// was created. Not safe for concurrent use, because it reuses its buffers.
type Killer struct {
	destroyer *Destroyer
	cgroupID  uint64

	outcomes []Outcome // of all sockets in the call of Kill

	// The sockets that still have to be destroyed.
	indexes []int // in outcomes
	socks   []session.Socket
	results []Outcome // of the last operation
}

// NewKiller returns a Killer for sockets of the cgroup dir. The caller must close d later.
func NewKiller(d *Destroyer, dir string) (*Killer, error) {
	id, err := CgroupID(dir)
	if err != nil {
		return nil, err
	}
	return &Killer{destroyer: d, cgroupID: id}, nil
}

// Kill destroys sockets and returns the outcome of each. The slice is valid until the next call. With an error, some
// outcomes are unknown. It takes about 25 us for one socket, and 8 us for each of many.
func (k *Killer) Kill(socks []session.Socket) ([]Outcome, error) {
	k.outcomes = append(k.outcomes[:0], make([]Outcome, len(socks))...)
	k.indexes, k.socks = k.indexes[:0], append(k.socks[:0], socks...)
	for i := range socks {
		k.indexes = append(k.indexes, i)
	}
	err := k.check()
	for round := 0; err == nil && round < killRounds && len(k.indexes) > 0; round++ {
		if err = k.destroy(); err == nil {
			err = k.check()
		}
	}
	return k.outcomes, err
}

// check looks up the remaining sockets. It keeps those that exist and may be destroyed, and notes the outcome of the others.
func (k *Killer) check() error {
	k.results = append(k.results[:0], make([]Outcome, len(k.indexes))...)
	err := k.destroyer.Check(k.cgroupID, k.socks, k.results)
	n := 0
	for j, result := range k.results {
		i := k.indexes[j]
		switch {
		case result == Untouched:
			if k.outcomes[i] != Untouched {
				k.outcomes[i] = Survived
			}
			k.indexes[n], k.socks[n] = i, k.socks[j]
			n++
		case result != Gone || k.outcomes[i] != Destroyed:
			k.outcomes[i] = result
		}
	}
	k.indexes, k.socks = k.indexes[:n], k.socks[:n]
	if err != nil {
		return fmt.Errorf("look up sockets: %w", err)
	}
	return nil
}

func (k *Killer) destroy() error {
	k.results = append(k.results[:0], make([]Outcome, len(k.indexes))...)
	err := k.destroyer.Destroy(k.socks, k.results)
	for j, i := range k.indexes {
		k.outcomes[i] = k.results[j]
	}
	if err != nil {
		return fmt.Errorf("destroy sockets: %w", err)
	}
	return nil
}
