// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
)

// MaxAnswer is the maximum length of the result of Host.Answer, in bytes.
const MaxAnswer = maxChunk

// Ask calls Host.Answer of another node, and returns the answer. The request may be as long as an answer.
// Ask gives up after 10 seconds without progress.
func (e *Engine) Ask(ctx context.Context, node string, request []byte) ([]byte, error) {
	p := e.peer(node)
	if p == nil {
		return nil, fmt.Errorf("ask %q: %w", node, errNobody)
	}
	if len(request) > maxChunk {
		return nil, fmt.Errorf("ask %s: %w", node, errTooLong)
	}
	reply := &wire.Opaque{}
	if err := e.request(ctx, p, wire.Kind_ASK, &wire.Opaque{Data: request}, reply); err != nil {
		return nil, err
	}
	if len(reply.Data) > MaxAnswer {
		return nil, fmt.Errorf("response from %s: %w", node, errTooLong)
	}
	return reply.Data, nil
}

func (e *Engine) serveAsk(ctx context.Context, p *peer, body []byte) (proto.Message, error) {
	m := &wire.Opaque{}
	if err := decode(body, m); err != nil {
		return nil, err
	}
	if len(m.Data) > maxChunk {
		return nil, fmt.Errorf("request: %w", errTooLong)
	}
	answer, err := e.cfg.Host.Answer(ctx, p.name, m.Data)
	if err == nil && len(answer) > MaxAnswer {
		err = fmt.Errorf("response: %w", errTooLong)
	}
	return &wire.Opaque{Data: answer}, err
}
