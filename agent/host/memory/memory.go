// SPDX-License-Identifier: Apache-2.0

// Package memory tunes Go's garbage collector for the proxy process and makes it overwrite tokens that are no longer in
// use. The settings for that disable asynchronous preemption, so a long loop without function calls delays the collector.
package memory

import (
	"context"
	"runtime"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Settings are the settings of GODEBUG for a process that has tokens.
//
//   - clobberfree makes the Go runtime overwrite what the collector frees. Buffers of net/http and crypto/tls, and strings that decoders
//     make, hold copies of tokens that nothing else can wipe.
//   - asyncpreemptoff makes it interrupt goroutines only at function calls, without signals. At a signal, the kernel copies all registers to
//     the thread's signal stack. They can hold a token, and no collection overwrites that stack.
const Settings = "clobberfree=1,asyncpreemptoff=1"

// collections are the pauses before each collection after tokens were dropped. The first collection is soon. The others are for
// memory that was still in use, such as buffers of connections.
var collections = []time.Duration{2 * time.Second, 10 * time.Second, 20 * time.Second}

// settle is how long closed connections get to drop their memory.
const settle = 200 * time.Millisecond

// Wiper collects garbage after tokens were dropped, so that their copies are overwritten. Run must be running.
type Wiper struct {
	// BeforeCollection closes idle connections, whose buffers may hold tokens.
	BeforeCollection func()

	dropped chan struct{} // has room for one
}

// NewWiper returns a Wiper.
func NewWiper(beforeCollection func()) *Wiper {
	return &Wiper{BeforeCollection: beforeCollection, dropped: make(chan struct{}, 1)}
}

// TokensDropped asks for collections. It does not block.
func (w *Wiper) TokensDropped() { wait.Wake(w.dropped) }

// Run collects garbage when asked, until ctx is done.
func (w *Wiper) Run(ctx context.Context) error {
	next := len(collections) // beyond the last: nothing to collect
	for {
		var timer <-chan time.Time
		var dropped chan struct{}
		if next < len(collections) {
			timer = time.After(collections[next])
		} else {
			dropped = w.dropped
		}
		select {
		case <-ctx.Done():
			return nil
		case <-dropped:
			next = 0
			continue
		case <-timer:
		}
		select {
		case <-w.dropped: // tokens that were dropped meanwhile need a collection after this one
			next = 0
		default:
		}
		w.BeforeCollection()
		time.Sleep(settle)
		collect()
		next++
	}
}

// collect frees all garbage. The first collection does not free what lies in a sync.Pool; the second does. Each finishes the sweep
// of the one before, so a third is needed.
func collect() {
	for range 3 {
		runtime.GC()
	}
}
