// SPDX-License-Identifier: Apache-2.0

//go:build linux

package escrow

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/test/kit"
)

// tokens has a key, and notes the earlier ones that come back.
type tokens struct {
	key      string
	unlocked chan string
}

func (k tokens) Key() ([]byte, time.Duration) { return []byte(k.key), time.Hour }
func (k tokens) DropLocked()                  {}

func (k tokens) Unlock(key []byte) error {
	k.unlocked <- string(key)
	return nil
}

// start starts a member, or starts it again with nothing but its disk.
func start(t *testing.T, c *fanouttest.Cluster, id roster.ID, dir string, keys TokenKeys) *Escrow {
	e := New(Config{Dir: dir, Tokens: keys, Fanout: c.Add(id, "gw"), Clock: hostclock.Clock{},
		Log: slog.New(slog.DiscardHandler)})

	var running sync.WaitGroup
	running.Go(func() { _ = e.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return e
}

func TestKeyOutlivesAReboot(t *testing.T) {
	for name, keepsDisk := range map[string]bool{"with its disk": true, "from a backup": false} {
		t.Run(name, func(t *testing.T) {
			var c fanouttest.Cluster
			dir := t.TempDir()
			holder := start(t, &c, "holder", t.TempDir(), nil)

			start(t, &c, "owner", dir, tokens{key: "the first key"}).Leave()
			c.SetState("owner", roster.Stopped)
			if stored, _ := os.ReadFile(filepath.Join(dir, escrowFile)); len(holder.Held()) != 1 || len(stored) == 0 {
				t.Fatalf("the holder has %d secrets, and the disk %q", len(holder.Held()), stored)
			}

			if !keepsDisk {
				dir = t.TempDir()
			}
			next := tokens{unlocked: make(chan string, 1)}
			c.SetError("owner", errors.New("it is starting")) // until it has its handlers
			owner := start(t, &c, "owner", dir, next)
			c.SetError("owner", nil)
			kit.Eventually(t, "the holder to forget the secret", func() bool {
				holder.MembersChanged()
				return len(holder.Held()) == 0
			})

			close(next.unlocked)
			if got := <-next.unlocked; (got == "the first key") != keepsDisk || owner.AwaitsKey() {
				t.Errorf("the owner has got %q, and still waits: %t", got, owner.AwaitsKey())
			}
		})
	}
}
