// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// What has arrived when the agent stops is still written. An empty message does not end the trail.
func TestServeWritesWhatHasArrived(t *testing.T) {
	dir := t.TempDir()
	server, end, err := Pair()
	if err != nil {
		t.Fatal(err)
	}
	defer end.Close()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	w, done := open(t, config(dir)), make(chan error, 1)
	go func() { done <- runService(ctx, server, w, slog.New(slog.DiscardHandler)) }()
	send := func(m []byte) {
		if _, err := end.Write(m); err != nil {
			t.Fatal(err)
		}
	}
	record := append(make([]byte, headerSize), "{}"...)
	send(nil)
	send(record)
	if _, err := end.Read(make([]byte, 100)); err != nil {
		t.Fatalf("no answer after an empty message: %v", err)
	}
	for range 100 {
		send(record)
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if r, err := Verify(dir, nil); err != nil || r.Last != 101 {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestConnectionsLeaveRoomInTheQueue(t *testing.T) {
	c := &Client{queue: make(chan []byte, 10), waiting: map[uint64]sent{}}
	for range 20 {
		c.Add(api.AuditRecord{Action: api.AuditConnection})
	}
	before := len(c.queue)
	if c.Add(api.AuditRecord{Action: api.AuditSignIn}); len(c.queue) != before+1 {
		t.Error("a sign-in was dropped")
	}
}

// Gaps have the budget of administrators, so a flood must not cause many. Other records do not hide it from Health.
func TestFloodCausesFewGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Client{queue: make(chan []byte, 10), waiting: map[uint64]sent{}}
		gaps := 0
		for range 3 * 60 {
			id, _ := c.message(api.AuditRecord{Action: api.AuditRefusal}, nil)
			c.answered(id, errors.New(new(usage).take(classStranger, 1, 0, limits{}).Error()))
			id, _ = c.message(api.AuditRecord{Action: api.AuditSignIn}, nil)
			c.answered(id, nil)
			if c.noteGap(); len(c.queue) > 0 && strings.Contains(string(<-c.queue), api.AuditGap) {
				gaps++
			}
			time.Sleep(time.Minute)
		}
		if err := c.Health(); gaps != 3 || err == nil || !strings.Contains(err.Error(), "refusals of unknown clients") {
			t.Errorf("%d gaps in three hours; health: %v", gaps, err)
		}
	})
}

func TestFullDiskIsNoProblemOnceItHasRoom(t *testing.T) {
	c := &Client{queue: make(chan []byte, 10), waiting: map[uint64]sent{}}
	id, _ := c.message(api.AuditRecord{Action: api.AuditSignIn}, nil)
	c.answered(id, syscall.ENOSPC)

	c.ShareOut("/proc", nil) // has no free blocks
	if c.Health() == nil {
		t.Error("a full disk is no problem")
	}

	c.ShareOut(t.TempDir(), nil)
	if err := c.Health(); err != nil || len(c.queue) != 1 {
		t.Errorf("with room: %v, and %d records about the gap", err, len(c.queue))
	}
}

// runService runs a Service for one end of a Pair until ctx is done.
func runService(ctx context.Context, end *os.File, w *Writer, log *slog.Logger) error {
	s := NewService(w, log)
	err := errors.Join(s.Add(end), end.Close())
	if err == nil {
		<-ctx.Done()
	}
	return errors.Join(err, s.Close())
}
