// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Resolve calls Host.Resolve of all other nodes. It returns the sessions, each once, and the names of the nodes that did not
// answer in time.
func (e *Engine) Resolve(ctx context.Context, request []byte) (ids []session.ID, silent []string) {
	ctx, cancel := context.WithTimeout(ctx, KillTimeout)
	defer cancel()
	type answer struct {
		node string
		ids  []session.ID
		err  error
	}
	all := slices.DeleteFunc(e.allPeers(), func(p *peer) bool { return p.currentState() == Left })
	answers := make(chan answer, len(all))
	for _, p := range all {
		if !p.currentState().reachable() {
			answers <- answer{node: p.name, err: errNobody}
			continue
		}
		go func() {
			ids, err := e.resolveAt(ctx, p, request)
			answers <- answer{p.name, ids, err}
		}()
	}
	seen := map[session.ID]bool{}
	for range all {
		a := <-answers
		if a.err != nil {
			e.cfg.Log.Warn("another node did not say which sessions match", "node", a.node, "error", a.err)
			silent = append(silent, a.node)
			continue
		}
		for _, id := range a.ids {
			if !seen[id] {
				seen[id] = true
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(silent)
	return ids, silent
}

// resolveAt asks one node for its matching sessions. If they do not fit into one answer, it sends several requests.
func (e *Engine) resolveAt(ctx context.Context, p *peer, request []byte) (ids []session.ID, err error) {
	for after := (session.ID{}); ; {
		reply := &wire.IDs{}
		if err := e.request(ctx, p, wire.Kind_RESOLVE, &wire.Resolve{Selector: request, After: given(after[:])}, reply); err != nil {
			return nil, err
		}
		page, err := splitIDs(reply.Ids)
		if err != nil {
			return nil, err
		}
		if !inOrder(after, page) {
			return nil, fmt.Errorf("ids out of order: %w", errMalformed)
		}
		if ids = append(ids, page...); len(page) < maxIDs {
			return ids, nil
		}
		after = page[len(page)-1]
	}
}

// inOrder reports whether the ids are in ascending order, and greater than after. Otherwise resolveAt might never end.
func inOrder(after session.ID, ids []session.ID) bool {
	for _, id := range ids {
		if compareIDs(after, id) >= 0 {
			return false
		}
		after = id
	}
	return true
}

// compareIDs is bytes.Compare, but faster: a large kill sorts its IDs on each node.
func compareIDs(a, b session.ID) int {
	if order := cmp.Compare(binary.BigEndian.Uint64(a[:]), binary.BigEndian.Uint64(b[:])); order != 0 {
		return order
	}
	return bytes.Compare(a[:], b[:])
}
