// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
)

// CreateCrowd creates sessions of about a kilobyte each, for people in the group "crowd" and in many others.
func (a *Agent) CreateCrowd(t testing.TB, sessions int) {
	t.Helper()

	groups := []string{"crowd"}
	for range 30 {
		groups = append(groups, rand.Text())
	}

	const clients = 30 // a node stores concurrent requests together
	var creating errgroup.Group
	for first := range clients {
		creating.Go(func() error {
			client := control.NewClient(a.Socket)
			for i := first; i < sessions; i += clients {
				req := api.CreateSessionRequest{Subject: fmt.Sprint("crowd-", i), Groups: groups, TTL: api.Seconds(time.Hour)}
				_, _ = rand.Read(req.Key[:]) // never fails
				if _, err := client.CreateSession(t.Context(), req); err != nil {
					return err
				}
			}
			return nil
		})
	}
	kit.Check(t, creating.Wait())
}
