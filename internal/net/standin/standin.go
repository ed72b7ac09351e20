// SPDX-License-Identifier: Apache-2.0

// Package standin chooses which node receives an administrator's request when the preferred node is unavailable. It
// only sends read-only queries, so a request that may have arrived is never sent twice.
package standin

import (
	"context"
	"crypto/tls"
	"errors"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

const (
	nextNode = 300 * time.Millisecond // how long a node may take before the next one is asked, too
	timeout  = 10 * time.Second       // for all nodes together
)

// Node is a *control.Client.
type Node interface {
	Me(context.Context) (api.Caller, error)
}

// IsNeeded reports whether an error means that a node is unreachable or not ready. A certificate that the client
// refuses is neither, because the user must see that error.
func IsNeeded(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	if _, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err); !ok || isUntrusted {
		return false
	}
	if cause, ok := errors.AsType[*api.Error](e.Cause); ok {
		e = cause
	}
	return e.Code == api.CodeUnreachable || e.Code == api.CodeUnavailable
}

// Find asks the nodes in order who the caller is. It returns the index of the first one whose response fits, or -1.
func Find[N Node](ctx context.Context, nodes []N, fits func(api.Caller) bool) int {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	found := -1
	var asking sync.WaitGroup
	var first sync.Once
	for i := 0; i < len(nodes) && ctx.Err() == nil; i++ {
		done := make(chan struct{})
		asking.Go(func() {
			defer close(done)
			if me, err := nodes[i].Me(ctx); err != nil || !fits(me) {
				return
			}

			first.Do(func() {
				found = i
				cancel()
			})
		})

		select {
		case <-done:
		case <-time.After(nextNode):
		}
	}

	asking.Wait()
	return found
}
