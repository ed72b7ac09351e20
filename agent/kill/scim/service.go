// SPDX-License-Identifier: Apache-2.0

// Package scim serves SCIM 2.0 (RFC 7643 and 7644) to clients that package signals has authenticated. It stores their
// users and groups in package directory, locks users out while they're inactive, and rechecks sessions after a relevant
// group change.
//
// It never creates sessions. It only locks users from a client's issuer, and only lifts that client's own locks.
package scim

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Config of a Service.
type Config struct {
	Directory directory.Config
	Table     *session.Table // nil: there are no locks, and a deactivation only ends sessions
	Clock     session.Clock
	// GroupUses returns what the nodes currently do with groups.
	GroupUses func() GroupUses
}

// Service has the state of all clients, which outlives a reload. It is safe for concurrent use.
type Service struct {
	cfg     Config
	records *directory.Directory

	mu   sync.Mutex
	busy map[directory.Key]chan struct{} // closed when the request that changes the record is done
}

// Open returns a Service with the stored users and groups.
func Open(c Config) (*Service, error) {
	s := New(c)
	if err := s.Load(); err != nil {
		return nil, err
	}
	return s, nil
}

// New returns a Service without users and groups, and registers its handler. Call Load before all other methods.
func New(c Config) *Service {
	s := &Service{cfg: c, records: directory.New(c.Directory), busy: map[directory.Key]chan struct{}{}}
	directory.Question[[]byte, []byte]().Handle(c.Directory.Fanout, s.answer)
	return s
}

// Load reads the stored users and groups.
func (s *Service) Load() error { return s.records.Load() }

// InMemory returns a Service without a disk, other nodes or locks. Every change of groups matters to it.
func InMemory(now func() time.Time, log *slog.Logger) *Service {
	s, _ := Open(Config{ // only a disk can fail
		Directory: directory.Config{Fanout: fanout.Alone("", ""), Ready: func() error { return nil },
			Now: now, Log: log},
		GroupUses: func() GroupUses { return anyGroup{} },
	})
	return s
}

// Run keeps the records in step with the other nodes, until ctx is done.
func (s *Service) Run(ctx context.Context) error { return s.records.Run(ctx) }

// acquire waits until no other request at this node changes a record. The caller must call release.
func (s *Service) acquire(ctx context.Context, k directory.Key) (release func(), err error) {
	for {
		s.mu.Lock()
		done, taken := s.busy[k]
		if !taken {
			done = make(chan struct{})
			s.busy[k] = done
		}
		s.mu.Unlock()
		if !taken {
			return func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				delete(s.busy, k)
				close(done)
			}, nil
		}
		select {
		case <-done:
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for another change of the same resource: %w", ctx.Err())
		}
	}
}

// question is a request to another node that is not about records. It has one member.
type question struct {
	Lifted  []string    `json:"lifted,omitempty"`  // which of the locks with these IDs are lifted?
	Matters *groupNames `json:"matters,omitempty"` // can joining this group take access away?
}

type answer struct {
	Lifted  []string `json:"lifted,omitempty"`
	Matters bool     `json:"matters,omitempty"`
}

// answer answers a request of the Service of another node.
func (s *Service) answer(_ context.Context, _ roster.ID, request []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, fmt.Errorf("request about provisioned users: %w", err)
	}
	switch {
	case q.Lifted != nil:
		return json.Marshal(answer{Lifted: slices.DeleteFunc(q.Lifted, func(id string) bool {
			return !s.cfg.Table.Lifted(id)
		})})
	case q.Matters != nil:
		return json.Marshal(answer{Matters: s.excludesHere(*q.Matters)})
	}
	return s.records.Answer(request)
}
