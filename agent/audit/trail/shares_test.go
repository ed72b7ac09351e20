// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"errors"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestOneUserLeavesRoomForOthers(t *testing.T) {
	const size = 32 << 20
	s := shares{limits: func() (time.Duration, int64) { return 24 * time.Hour, size }, byUser: map[account]*usage{}}
	now, used := time.Now(), 0
	take := func(user, action, reason string) error {
		return s.take(&api.AuditRecord{Subject: user, Action: action, Reason: reason}, 1000, now)
	}
	for ; used < size && take("job", api.AuditSignIn, "token") == nil; used += 1000 {
		s.size += 1000
	}
	if used < size/4 || used > size*28/100 {
		t.Errorf("one user has used %d of %d bytes at once", used, size)
	}
	if err := errors.Join(take("alice", api.AuditSignIn, "browser"), take("job", api.AuditEnd, "killed"),
		take("job", api.AuditConnection, "")); err != nil {
		t.Error(err)
	}
	now = now.Add(time.Hour)
	if err := take("job", api.AuditSignIn, "token"); err != nil {
		t.Errorf("after the flood: %v", err)
	}
}
