// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"bytes"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

// reboot is restart with another key, while the cluster may return the first one.
func (r *rig) reboot(t *testing.T) {
	t.Helper()
	c := r.config(t)
	c.Key = bytes.Repeat([]byte{1}, KeySize)
	c.People = &nobody{awaitsKey: true}

	var err error
	if r.Store, err = New(c); err != nil {
		t.Fatal(err)
	}
	if _, err = r.Load(); err != nil {
		t.Fatal(err)
	}
}

func (r *rig) unlock(t *testing.T, fill byte) {
	t.Helper()
	if _, err := r.Unlock(bytes.Repeat([]byte{fill}, KeySize)); err != nil {
		t.Fatal(err)
	}
}

func TestEarlierKeyUnlocksTokens(t *testing.T) {
	r := newRig(t, nil)
	r.reboot(t)
	r.unlock(t, 2)
	if r.CanRevalidate(session.ID{1}) {
		t.Fatal("a wrong key has unlocked the tokens")
	}

	r.unlock(t, 0)
	r.DropLocked()
	if !r.CanRevalidate(session.ID{1}) {
		t.Fatal("the right key has not unlocked the tokens")
	}

	r.reboot(t)
	if !r.CanRevalidate(session.ID{1}) {
		t.Error("the tokens are not stored under the new key")
	}
}

func TestUnlockRevokesTokensOfEndedSessions(t *testing.T) {
	r := newRig(t, nil)
	r.reboot(t)
	r.sessions.live = false
	r.unlock(t, 0)
	if r.queued() != 1 {
		t.Errorf("%d revocations, want 1", r.queued())
	}
}

func TestLockedTokensAreDropped(t *testing.T) {
	r := newRig(t, nil)
	r.reboot(t)
	r.DropLocked()
	if !r.disk.isEmpty() {
		t.Error("the tokens are still on the disk")
	}
}
