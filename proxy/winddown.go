// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// lastCancelsTime is how long a proxy that stops waits for its cancels.
const lastCancelsTime = 4 * time.Second

// WindDown goes on accepting connections until none is left, or ctx is done. Then it closes the listeners. If ctx was
// done first, it resets the rest, and returns an error. Meanwhile, it closes idle connections to web applications.
//
// It leaves no long time in which clients are refused. The caller should end Run right after it.
func (p *Proxy) WindDown(ctx context.Context) error {
	var browsers sync.WaitGroup
	defer browsers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer p.Close()
	browsers.Go(func() { p.web.WindDown(ctx) })
	if err := p.live.waitEmpty(ctx); err != nil {
		defer p.cutAll()
		return fmt.Errorf("%d connections still open: %w", p.live.len(), err)
	}
	return nil
}

// cutAll resets all connections, and waits for their cancels. Each cancel through a connector uses up one of its
// connections, so the listeners stay open for connectors.
func (p *Proxy) cutAll() {
	p.cutting.Store(true)
	if len(p.routes.Load().forConnectors) == 0 {
		p.Close()
	}
	p.live.abortAll()
	ctx, cancel := context.WithTimeout(context.Background(), lastCancelsTime)
	defer cancel()
	_ = p.live.waitEmpty(ctx) // Run ends the rest
}
