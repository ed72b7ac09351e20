// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
)

// A node acknowledges only what it has stored. So a node whose disk has failed looks like one that does not answer. A
// kill that has waited for half of its time asks the other nodes about their disks.

// maxDiskError limits the error of another node, in characters.
const maxDiskError = 400

// watchDisks asks the other nodes after a delay whether they have failed to store an order since began. Stop ends that,
// and returns their errors by ID. Nodes of earlier releases report none.
func (n *Node) watchDisks(ctx context.Context, began session.Instant, delay time.Duration) (stop func() map[string]string) {
	ctx, cancel := context.WithCancel(ctx)
	failed := map[string]string{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	ask := func(id string) {
		reply, err := n.ask(ctx, id, askUnstored, []byte(n.cfg.Clock.Boot().Sub(began).String()))
		if err == nil && len(reply) > 0 {
			mu.Lock()
			defer mu.Unlock()
			failed[id] = fmt.Sprintf("%.*s", maxDiskError, reply)
		}
	}
	asking.Go(func() {
		select {
		case <-ctx.Done():
		case <-time.After(delay):
			for _, x := range n.engine.Nodes() {
				if began != 0 && mayAnswer(x.State) && x.Outbox > 0 {
					asking.Go(func() { ask(x.Name) })
				}
			}
		}
	})
	return func() map[string]string {
		cancel()
		asking.Wait()
		return failed
	}
}

// answerUnstored answers askUnstored. The request is the age of the order.
func (n *Node) answerUnstored(request []byte) ([]byte, error) {
	age, err := time.ParseDuration(string(request))
	if err != nil {
		return nil, fmt.Errorf("question about the disk: %w", err)
	}
	if failure := n.engine.Unstored(age); failure != nil {
		return []byte(failure.Error()), nil
	}
	return nil, nil
}
