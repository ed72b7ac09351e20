// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// servedWithin returns a client of a trail whose records wait for a window.
func servedWithin(t *testing.T, dir string, window time.Duration) *Client {
	server, end, err := Pair()
	if err != nil {
		t.Fatal(err)
	}
	c, err := NewClient(end)
	if err != nil {
		t.Fatal(err)
	}
	w := open(t, config(dir))
	w.window = window
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = runService(ctx, server, w, slog.New(slog.DiscardHandler)) })
	running.Go(func() { _ = c.Run(ctx) })
	t.Cleanup(func() { stop(); running.Wait() })
	return c
}

// awaitLines waits until the files have a number of lines, and the head counts some of them as on the disk.
// It gives up before the server tidies up, which also syncs.
func awaitLines(t *testing.T, dir string, written, synced uint64) {
	t.Helper()
	for deadline := time.Now().Add(tidyInterval / 2); ; time.Sleep(time.Millisecond) {
		r, err := Verify(dir, nil)
		last, _ := Last(dir)
		if err == nil && r.Last == written && last == synced {
			return
		}
		if last > synced || time.Now().After(deadline) {
			t.Fatalf("%d lines, %d on the disk, want %d and %d: %v", r.Last, last, written, synced, err)
		}
	}
}

func TestConnectionsWaitForTheSyncOfAKill(t *testing.T) {
	dir := t.TempDir()
	c := servedWithin(t, dir, time.Hour)
	for i := range uint64(20) {
		c.Add(api.AuditRecord{Action: []string{api.AuditConnection, api.AuditClose, api.AuditRefusal}[i%3]})
		awaitLines(t, dir, i+1, 0)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := c.AddNow(ctx, api.AuditRecord{Action: api.AuditKill}); err != nil {
		t.Fatal(err)
	}
	if last, err := Last(dir); last != 21 {
		t.Errorf("%d records are on the disk when the kill is answered: %v", last, err)
	}
	c.Add(api.AuditRecord{Action: api.AuditEnd})
	awaitLines(t, dir, 22, 22)
}

func TestWindowEndsWithoutAnotherRecord(t *testing.T) {
	dir := t.TempDir()
	c := servedWithin(t, dir, syncWindow)
	for i := range uint64(2) {
		c.Add(api.AuditRecord{Action: api.AuditConnection})
		awaitLines(t, dir, i+1, i+1)
	}
}

func TestFailedSyncFailsItsWholeGroup(t *testing.T) {
	dir := t.TempDir()
	w := open(t, config(dir))
	defer w.Close()
	group := [][]entry{{{class: classConnection, record: []byte("{}")}}, {{class: classAdmin, record: []byte("{}")}}}
	for _, entries := range group {
		w.put(entries)
	}
	segment := w.file
	var err error
	if w.file, err = os.Open(os.DevNull); err != nil { // it cannot be synced
		t.Fatal(err)
	}
	if w.sync(); group[0][0].err == nil || group[1][0].err == nil {
		t.Errorf("records count as written: %+v", group)
	}
	err = errors.Join(w.file.Close(), segment.Truncate(w.size))
	if w.file = segment; errors.Join(err, w.Append(true, []byte("{}"))) != nil {
		t.Fatal("the trail does not go on", err)
	}
	if r, err := Verify(dir, nil); err != nil || r.Last != 1 {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestLinesOfACrashedAgentAreSyncedAtTheNextStart(t *testing.T) {
	dir := t.TempDir()
	crashed := open(t, config(dir))
	crashed.put([]entry{{class: classConnection, record: []byte("{}")}})
	awaitLines(t, dir, 1, 0)
	crashed.unsynced = nil
	if err := crashed.Close(); err != nil {
		t.Fatal(err)
	}
	awaitLines(t, dir, 1, 0)
	defer open(t, config(dir)).Close()
	if last, err := Last(dir); last != 1 {
		t.Errorf("%d records count as on the disk: %v", last, err)
	}
}
