// SPDX-License-Identifier: Apache-2.0

// Package fanout sends questions to the nodes of a cluster and responds to theirs. Each selected node yields exactly
// one Reply: either its response, or the fact that it's stopped, unreachable, or too old. The caller decides what each
// case means; for example, a stopped node has no connections, but it does have audit records. A missing response is
// never treated as zero.
//
// A package with something to ask declares a Question with a new topic and registers a handler, without any change to
// this package or package cluster. This package doesn't deal with sessions or sockets.
//
//	fanout.go    the table of handlers
//	question.go  questions and their encoding
//	reply.go     querying many nodes concurrently
//	kinds.go     the questions that predate topics
package fanout

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/gossip"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// MaxAnswer is the maximum length of an answer to another node, in bytes.
const MaxAnswer = replication.MaxAnswer

// ErrUnknown is the answer of all releases to a question that they do not know. Its text must stay.
var ErrUnknown = errors.New(phrase.UnknownRequest)

// IsTooOld reports whether an error means that a member's release does not know a question.
func IsTooOld(err error) bool {
	refused, ok := errors.AsType[*gossip.RefusedError](err)
	return ok && refused.Text == ErrUnknown.Error()
}

// Network carries a request to Fanout.Serve of another node. *replication.Engine implements it.
type Network interface {
	Ask(ctx context.Context, id string, request []byte) ([]byte, error)
}

// Fanout is this node's way to the members, and has its handlers. It is safe for concurrent use.
type Fanout struct {
	Members *roster.Roster
	log     *slog.Logger

	mu       sync.RWMutex
	network  Network
	handlers map[route]handler
}

// route selects a handler.
type route struct {
	kind  Kind
	topic string
}

type handler struct {
	typed   any // a Handler, for the questions of this node itself
	encoded Handler[[]byte, []byte]
}

// New returns a Fanout that reaches only this node until Connect is called.
func New(members *roster.Roster, log *slog.Logger) *Fanout {
	return &Fanout{Members: members, log: log, handlers: map[route]handler{}}
}

// Alone returns the Fanout of an agent without a cluster.
func Alone(id roster.ID, name string) *Fanout {
	return New(roster.New(roster.Config{Self: id, Name: name}), slog.New(slog.DiscardHandler))
}

// Connect sets the way to the other members.
func (f *Fanout) Connect(n Network) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.network = n
}

func (f *Fanout) register(r route, h handler) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if _, taken := f.handlers[r]; taken {
		panic(fmt.Sprintf("two handlers for the question of kind %d with topic %q", r.kind, r.topic))
	}
	f.handlers[r] = h
}

func (f *Fanout) handlerFor(r route) handler {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.handlers[r]
}

// Serve answers the request of another node. It is replication.Host.Answer.
func (f *Fanout) Serve(ctx context.Context, from string, request []byte) ([]byte, error) {
	if len(request) == 0 {
		return nil, errors.New("empty request")
	}

	r := route{kind: Kind(request[0])}
	body := request[1:]
	if r.kind == kindTopic {
		var topic []byte
		topic, body, _ = bytes.Cut(body, []byte("\n"))
		r.topic = string(topic)
	}

	h := f.handlerFor(r)
	if h.encoded == nil {
		return nil, ErrUnknown
	}
	return h.encoded(ctx, roster.ID(from), body)
}

// header returns the beginning of a request, which Serve reads.
func (r route) header() []byte {
	if r.kind == kindTopic {
		return append([]byte{byte(kindTopic)}, r.topic+"\n"...)
	}
	return []byte{byte(r.kind)}
}

func (f *Fanout) send(ctx context.Context, to roster.ID, request []byte) ([]byte, error) {
	f.mu.RLock()
	network := f.network
	f.mu.RUnlock()

	if network == nil {
		return nil, errors.New("this node hasn't joined its cluster")
	}
	return network.Ask(ctx, string(to), request)
}
