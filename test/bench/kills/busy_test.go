// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kills

import (
	"crypto/tls"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// warmUp is how many requests each busy connection sends before the load counts as full.
const warmUp = 50

// keepBusy opens n connections of a bystander. Each sends small requests, one after the other, until stop is called. It
// returns when all are busy. The benchmark fails if one of them ends.
func (r *rig) keepBusy(n int) (stop func()) {
	r.Helper()
	if n == 0 {
		return func() {}
	}
	_, credentials := r.agent.CreateSession(r, "bystander", time.Hour)
	config := credentials.TLS(r, "echo")
	var (
		stopped atomic.Bool
		warming sync.WaitGroup
		clients errgroup.Group
	)
	warming.Add(n)
	for range n {
		clients.Go(func() error {
			warm := sync.OnceFunc(warming.Done)
			defer warm()
			return sendRequests(r.echo, config, warm, &stopped)
		})
	}
	warming.Wait()
	return func() {
		stopped.Store(true)
		if err := clients.Wait(); err != nil {
			r.Errorf("a bystander's connection: %v", err)
		}
	}
}

// sendRequests sends requests until stopped is set, for at most harness.Timeout. It calls warm after the first ones.
func sendRequests(addr string, config *tls.Config, warm func(), stopped *atomic.Bool) error {
	c, err := tls.Dial("tcp", addr, config)
	if err != nil {
		return err
	}
	defer c.Close()
	err = c.SetDeadline(time.Now().Add(harness.Timeout))
	message := make([]byte, 64)
	for sent := 0; err == nil && !stopped.Load(); sent++ {
		if sent == warmUp {
			warm()
		}
		if _, err = c.Write(message); err == nil {
			_, err = io.ReadFull(c, message)
		}
	}
	return err
}
