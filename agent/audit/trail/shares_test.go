// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"errors"
	"strconv"
	"strings"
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

func TestGiverLeavesRoomForTheHolder(t *testing.T) {
	const size = 32 << 20
	s := shares{limits: func() (time.Duration, int64) { return 24 * time.Hour, size }, byUser: map[account]*usage{}}
	now := time.Now()

	grant := &api.AuditRecord{Action: api.AuditGrant, Subject: "alice", By: "bob", Grant: &api.Grant{}}
	for s.size < size && s.take(grant, 1000, now) == nil {
		s.size += 1000
	}
	if s.size >= size {
		t.Error("one giver has filled the trail")
	}

	if err := s.take(&api.AuditRecord{Action: api.AuditSignIn, Subject: "alice"}, 1000, now); err != nil {
		t.Error(err)
	}
}

func TestRoomRunsShortLongBeforeRecordsAreLost(t *testing.T) {
	const size = 32 << 20
	w := open(t, Config{Dir: t.TempDir(), Keep: 365 * 24 * time.Hour, MaxSize: size})
	defer w.Close()

	start := func() *Client {
		c := &Client{}
		c.ShareOut(w.Dir, func() (time.Duration, int64) { return w.Keep, size })
		return c
	}
	c := start()
	record := []byte(strconv.Quote(strings.Repeat("x", 20_000)))
	write := func(user string) {
		entries := []entry{{class: classConnection, record: record}}
		err := c.shares.take(&api.AuditRecord{Subject: user, Action: api.AuditConnection}, len(record), time.Now())
		w.append(entries)
		if err := errors.Join(err, entries[0].err); err != nil {
			t.Fatal(err)
		}
	}

	for c.HasRoom("", "job") {
		write("job")
	}
	if !c.HasRoom("", "alice") {
		t.Error("one user has taken the room of all")
	}

	users := 0
	for ; c.HasRoom("", "alice"); users++ {
		write(strconv.Itoa(users))
	}
	if start().HasRoom("", "alice") {
		t.Error("a restart has made room")
	}
	for user := range users {
		write(strconv.Itoa(user))
	}
}
