// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"context"
	"net/http"
	"reflect"
	"sync/atomic"
)

// Reloadable is a Signals whose configuration can change while it runs. Prepare must be called first. It is safe for concurrent use.
type Reloadable struct {
	current atomic.Pointer[snapshot]
}

// snapshot is one configuration in use.
type snapshot struct {
	*Signals
	sources  Config
	replaced chan struct{} // closed when another one is in use
}

// NewReloadable returns a Reloadable.
func NewReloadable() *Reloadable { return &Reloadable{} }

// sources returns the part of c that says who may send events.
func sources(c Config) Config {
	return Config{Transmitters: c.Transmitters, Provisioners: c.Provisioners, Webhooks: c.Webhooks}
}

// Prepare checks a configuration, and returns a function that puts it into use.
func (r *Reloadable) Prepare(c Config) (use func(), err error) {
	next := &snapshot{sources: sources(c), replaced: make(chan struct{})}
	if old := r.current.Load(); old != nil {
		if reflect.DeepEqual(old.sources, next.sources) {
			return func() {}, nil
		}
		c.Before = old.Signals
	}
	if next.Signals, err = New(c); err != nil {
		return nil, err
	}
	return func() {
		if old := r.current.Swap(next); old != nil && old != next {
			close(old.replaced)
		}
	}, nil
}

// ServeHTTP implements http.Handler.
func (r *Reloadable) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	r.current.Load().ServeHTTP(w, req)
}

// Run fetches events from transmitters that are polled, until ctx is done. It returns nil.
func (r *Reloadable) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		part, stop := context.WithCancel(ctx)
		done := make(chan error, 1)
		current := r.current.Load()
		go func() { done <- current.Run(part) }()
		select {
		case <-ctx.Done():
		case <-current.replaced:
		}
		stop()
		if err := <-done; err != nil {
			return err
		}
	}
	return nil
}
