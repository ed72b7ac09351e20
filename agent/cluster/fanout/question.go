// SPDX-License-Identifier: Apache-2.0

package fanout

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Question declares what nodes ask each other: a request of type Q, and an answer of type A. Both travel as JSON,
// except that []byte travels as it is, and Nothing is empty.
type Question[Q, A any] struct {
	// Topic has no line break, and must keep its meaning once it is released. Older questions have a Kind instead.
	Topic string
	Kind  Kind

	// Timeout limits the wait for another member. With zero, only the context and the network's limit do.
	Timeout time.Duration
	// WhileMoving takes the place of Timeout while a long request or answer crosses a slow line. Optional.
	WhileMoving time.Duration
	// Check rejects an answer of another member, which may be stolen. That member then counts as silent. Optional.
	Check func(A) error
	// Shorten is called while an answer is longer than MaxAnswer: see listing.FitJSON. Optional.
	Shorten func(*A) bool
}

// Raw is a question whose caller encodes the request and decodes the answer.
type Raw = Question[[]byte, []byte]

// Nothing is the type of an empty request or answer.
type Nothing struct{}

// Handler answers a question. It is called from many goroutines.
type Handler[Q, A any] func(ctx context.Context, from roster.ID, request Q) (A, error)

func (q Question[Q, A]) route() route { return route{cmp.Or(q.Kind, kindTopic), q.Topic} }

// Handle makes this node answer the question. Call it once, before the node runs: until then it seems too old.
func (q Question[Q, A]) Handle(f *Fanout, h Handler[Q, A]) {
	encoded := func(ctx context.Context, from roster.ID, body []byte) ([]byte, error) {
		request, err := decode[Q](body)
		if err != nil {
			return nil, fmt.Errorf("read the request: %w", err)
		}

		answer, err := h(ctx, from, request)
		if err != nil {
			return nil, err
		}
		if q.Shorten != nil {
			return listing.FitJSON(&answer, MaxAnswer, q.Shorten)
		}
		return encode(answer)
	}
	f.register(q.route(), handler{typed: h, encoded: encoded})
}

// AskOne asks one node, whatever its state. This node itself gets the request and returns the answer as they are.
func (q Question[Q, A]) AskOne(ctx context.Context, f *Fanout, id roster.ID, request Q) (A, error) {
	return q.prepare(f, request)(ctx, id)
}

// prepare encodes a request once, and returns a function that asks one node.
func (q Question[Q, A]) prepare(f *Fanout, request Q) func(context.Context, roster.ID) (A, error) {
	body, encodeErr := encode(request)
	body = append(q.route().header(), body...)

	return func(ctx context.Context, id roster.ID) (none A, _ error) {
		if id == f.Members.Self().ID {
			return q.askSelf(ctx, f, request)
		}
		if encodeErr != nil {
			return none, fmt.Errorf("write the request: %w", encodeErr)
		}

		answer, err := q.askOther(ctx, f, id, body)
		if err != nil {
			f.log.Debug("no usable response", "node", f.Members.NameOf(id), "kind", q.Kind, "topic", q.Topic, "error", err)
			return none, err
		}
		return answer, nil
	}
}

func (q Question[Q, A]) askSelf(ctx context.Context, f *Fanout, request Q) (none A, _ error) {
	h, ok := f.handlerFor(q.route()).typed.(Handler[Q, A])
	if !ok {
		return none, ErrUnknown
	}
	return h(ctx, f.Members.Self().ID, request)
}

func (q Question[Q, A]) askOther(ctx context.Context, f *Fanout, id roster.ID, body []byte) (answer A, _ error) {
	if q.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, max(q.Timeout, q.WhileMoving))
		defer cancel()
	}
	if q.WhileMoving > 0 {
		var cancel context.CancelFunc
		ctx, cancel = stall.WithTimeout(ctx, q.Timeout)
		defer cancel()
	}

	data, err := f.send(ctx, id, body)
	if err != nil {
		return answer, err
	}
	if answer, err = decode[A](data); err != nil {
		return answer, fmt.Errorf("read the response: %w", err)
	}

	if q.Check != nil {
		err = q.Check(answer)
	}
	return answer, err
}

func encode(value any) ([]byte, error) {
	switch v := value.(type) {
	case Nothing:
		return nil, nil
	case []byte:
		return v, nil
	}
	return json.Marshal(value)
}

func decode[T any](data []byte) (value T, err error) {
	switch v := any(&value).(type) {
	case *Nothing:
	case *[]byte:
		*v = data
	default:
		err = json.Unmarshal(data, v)
	}
	return value, err
}
