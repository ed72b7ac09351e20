// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// blockWrites makes dialect.write wait. Release lets the writes go on, waits for their end, and checks how many have
// committed.
func (f *fixture) blockWrites(t *testing.T) (release func(wantCommitted int)) {
	t.Helper()
	t.Cleanup(func() { // after a failure, a write must not run into the next test
		if t.Failed() {
			f.waitNoWriter(t)
		}
	})
	f.ask(t, f.reset)
	holder := f.admin().open(t)
	holder.send(t, f.lock)
	holder.waitFor(t, "locked")
	return func(want int) {
		t.Helper()
		holder.send(t, f.unlock)
		holder.finish(t)
		f.waitNoWriter(t)
		if got := f.ask(t, f.written); got != fmt.Sprint(want) {
			t.Errorf("%s writes have committed, want %d", got, want)
		}
	}
}

func (f *fixture) waitNoWriter(t *testing.T) {
	t.Helper()
	f.waitAnswer(t, f.writers, "blocked_clients:0")
}

// beginWrite returns a program whose write has reached the server. Call blockWrites before.
func (c *client) beginWrite(t *testing.T) *program {
	t.Helper()
	p := c.open(t, c.write)
	p.waitFor(t, c.notice)
	harness.Eventually(t, "the write to run", func() error {
		if p.hasExited() {
			t.Fatal("the write has ended too early")
		}
		if out := c.ask(t, c.writers); !strings.Contains(out, "blocked_clients:1") {
			return errors.New(out)
		}
		return nil
	})
	return p
}
