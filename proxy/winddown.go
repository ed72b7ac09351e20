// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"fmt"
	"sync"
)

// WindDown goes on accepting connections until none is left, or ctx is done. Then it closes the listeners. If ctx was
// done first, it resets the rest, and returns an error. Meanwhile, it closes idle connections to web applications.
//
// Unlike Drain, it leaves no long time in which clients are refused. The caller should end Run right after it.
func (p *Proxy) WindDown(ctx context.Context) error {
	var browsers sync.WaitGroup
	defer browsers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer p.Close()
	browsers.Go(func() { p.web.WindDown(ctx) })
	if err := p.live.waitEmpty(ctx); err != nil {
		p.Close()
		defer p.live.abortAll()
		return fmt.Errorf("%d connections still open: %w", p.live.len(), err)
	}
	return nil
}
