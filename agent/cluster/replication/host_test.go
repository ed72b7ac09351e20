// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"log/slog"

	"github.com/curfew-proxy/curfew/internal/session"
)

// fakeHost is a Host whose functions tests can replace.
type fakeHost struct {
	outcome   func(context.Context, []EndedSession) (Outcome, error)
	resolve   func(context.Context, []byte) ([]session.ID, error)
	answer    func(context.Context, string, []byte) ([]byte, error)
	documents func() []Document
	take      func(string, Document) error
	skew      func(Skew)
	majority  func(Majority)
	ready     func()
}

func hostOf(c *Config) *fakeHost { return c.Host.(*fakeHost) }

// withDefaults adds a Host that does nothing.
func withDefaults(c Config) Config {
	c.Log = slog.New(slog.DiscardHandler)
	c.Host = &fakeHost{
		outcome:   func(context.Context, []EndedSession) (Outcome, error) { return Outcome{}, nil },
		resolve:   func(context.Context, []byte) ([]session.ID, error) { return nil, nil },
		answer:    func(context.Context, string, []byte) ([]byte, error) { return nil, nil },
		documents: func() []Document { return nil }, take: func(string, Document) error { return nil },
		skew: func(Skew) {}, majority: func(Majority) {}, ready: func() {},
	}
	return c
}

func (*fakeHost) IsFormer(string) bool                                    { return false }
func (*fakeHost) HasCaughtUp() bool                                       { return true }
func (*fakeHost) Comparing(context.Context, string, bool) (func(), error) { return func() {}, nil }
func (h *fakeHost) Documents() []Document                                 { return h.documents() }
func (h *fakeHost) TakeDocument(from string, d Document) error            { return h.take(from, d) }
func (h *fakeHost) SkewChanged(s Skew)                                    { h.skew(s) }
func (h *fakeHost) MajorityChanged(m Majority)                            { h.majority(m) }
func (h *fakeHost) BecameReady()                                          { h.ready() }

func (h *fakeHost) Outcome(ctx context.Context, list []EndedSession) (Outcome, error) {
	return h.outcome(ctx, list)
}

func (h *fakeHost) Resolve(ctx context.Context, q []byte) ([]session.ID, error) {
	return h.resolve(ctx, q)
}

func (h *fakeHost) Answer(ctx context.Context, from string, q []byte) ([]byte, error) {
	return h.answer(ctx, from, q)
}
