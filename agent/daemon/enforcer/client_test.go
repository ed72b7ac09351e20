// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"context"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf/fuse"
)

// Otherwise the fuse would kill a healthy proxy process.
func TestHeartbeatsDoNotWaitForAStoppedEnforcer(t *testing.T) {
	t.Parallel()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(pair[0])
	c, err := NewClient(os.NewFile(uintptr(pair[1]), "pair"))
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	defer running.Wait()
	defer c.Close()

	running.Go(func() {
		for c.Ready() == nil { // fills the pair, and then waits for room
		}
	})
	var beats atomic.Int32
	running.Go(func() { _ = c.Run(context.Background(), func() { beats.Add(1) }) }) // ends with Close

	giveUp := time.Now().Add(fuse.Timeout - time.Second) // before the fuse kills all tests
	for beats.Load() < 5 {
		if time.Now().After(giveUp) {
			t.Fatalf("the heartbeats have stopped after %d", beats.Load())
		}
		time.Sleep(HeartbeatInterval)
	}
}
