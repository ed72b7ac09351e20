// SPDX-License-Identifier: Apache-2.0

// Package providerlist maintains the list of configured identity providers for one protocol. Reloading the
// configuration replaces the list. Providers that remain in it stay in use, including for existing sessions and
// sign-ins.
package providerlist

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
)

// Provider is a provider in a List.
type Provider interface {
	comparable
	Name() string
	// Run works for the provider until ctx is done.
	Run(ctx context.Context) error
	// Remove is called once, when the provider is no longer in the configuration.
	Remove()
}

// List has the providers that configurations of type C describe. It is safe for concurrent use.
type List[C any, P Provider] struct {
	prepare func(C) (P, func(), error)
	current atomic.Pointer[snapshot[P]]
}

// snapshot is immutable.
type snapshot[P Provider] struct {
	providers []P
	replaced  chan struct{} // closed when another snapshot replaces this one
}

// New returns an empty list. The function prepare returns the provider that a configuration describes: one of the list, or a new one. The
// function that it also returns makes the provider use the configuration.
func New[C any, P Provider](prepare func(C) (p P, use func(), err error)) *List[C, P] {
	l := &List[C, P]{prepare: prepare}
	l.current.Store(&snapshot[P]{replaced: make(chan struct{})})
	return l
}

// All returns the providers in the order of the configuration. Callers must not change the list.
func (l *List[C, P]) All() []P { return l.current.Load().providers }

// ByName returns the provider with a name, or the zero value.
func (l *List[C, P]) ByName(name string) (none P) {
	for _, p := range l.All() {
		if p.Name() == name {
			return p
		}
	}
	return none
}

// Prepare checks a new configuration. The function that it returns puts the configuration into use, and returns the removed providers.
// It must be called before the next call of Prepare.
func (l *List[C, P]) Prepare(configs []C) (use func() (removed []P), err error) {
	next := &snapshot[P]{replaced: make(chan struct{})}
	var changes []func()
	for _, c := range configs {
		p, change, err := l.prepare(c)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(next.providers, func(q P) bool { return q.Name() == p.Name() }) {
			return nil, fmt.Errorf("provider %s: %w", p.Name(), errors.New("the name is used twice"))
		}
		next.providers, changes = append(next.providers, p), append(changes, change)
	}
	return func() (removed []P) {
		for _, change := range changes {
			change()
		}
		old := l.current.Swap(next)
		for _, p := range old.providers {
			if !slices.Contains(next.providers, p) {
				p.Remove()
				removed = append(removed, p)
			}
		}
		close(old.replaced)
		return removed
	}, nil
}

// Missing returns the providers that a new configuration would remove. It changes nothing.
func (l *List[C, P]) Missing(configs []C) []P {
	missing := slices.Clone(l.All())
	for _, c := range configs {
		kept, _, _ := l.prepare(c) // Prepare reports mistakes
		missing = slices.DeleteFunc(missing, func(p P) bool { return p == kept })
	}
	return missing
}

// Run runs all providers until ctx is done. It returns nil.
func (l *List[C, P]) Run(ctx context.Context) error {
	l.ForEach(ctx, func(ctx context.Context, p P) { _ = p.Run(ctx) }) // it returns nil
	return nil
}

// ForEach runs a function for each provider, from the moment when the provider is configured. The function's context is cancelled when
// the provider is removed or ctx is done. ForEach returns when ctx is done and all functions have returned.
func (l *List[C, P]) ForEach(ctx context.Context, run func(context.Context, P)) {
	var running sync.WaitGroup
	defer running.Wait()
	cancels := map[P]context.CancelFunc{}
	for ctx.Err() == nil {
		list := l.current.Load()
		for p, cancel := range cancels {
			if !slices.Contains(list.providers, p) {
				cancel()
				delete(cancels, p)
			}
		}
		for _, p := range list.providers {
			if cancels[p] == nil {
				providerCtx, cancel := context.WithCancel(ctx)
				cancels[p] = cancel
				running.Go(func() { run(providerCtx, p) })
			}
		}
		select {
		case <-ctx.Done():
		case <-list.replaced:
		}
	}
}
