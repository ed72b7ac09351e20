// SPDX-License-Identifier: Apache-2.0

package store

import (
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"reflect"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/curfew-proxy/curfew/internal/session"
)

// The fields that all nodes share survive a restart, and so does an end that arrived before its session.
func TestSharedStateIsKept(t *testing.T) {
	dir, clock := stateDir(t), newClock()
	s := open(t, dir, "a", clock)
	v := newSession(clock, time.Hour, time.Minute)
	v.Origin, v.Born, v.Ends, v.Published = session.Origin{Node: "n1", Boot: 7}, 10, 1000, 20
	v.Supersedes = session.NewID()
	tomb := session.Session{ID: session.NewID(), Origin: v.Origin, Ends: 500, Until: clock.boot.Add(time.Hour),
		Deadline: clock.wall.Add(time.Hour), Ended: &session.End{Reason: session.ReasonKilled, At: clock.wall}}
	if err := s.Save(v, tomb); err != nil {
		t.Fatal(err)
	}
	cutoff := session.Cutoff{Subject: "alice", Origin: v.Origin, Before: 99, End: session.End{Reason: session.ReasonKilled, By: "root", At: clock.wall}}
	for before := range session.OriginTime(3) { // the later one is kept
		cutoff.Before = 99 + before
		if err := s.SaveCutoff(cutoff); err != nil {
			t.Fatal(err)
		}
	}
	closeStore(t, s)
	s = open(t, dir, "a", clock)
	defer closeStore(t, s)
	cutoffs, err := s.LoadCutoffs()
	if err != nil || len(cutoffs) != 1 || !reflect.DeepEqual(cutoffs[0], cutoff) {
		t.Errorf("cutoffs %+v, %v; want %+v", cutoffs, err, cutoff)
	}
	list, err := s.Load()
	if err != nil || len(list) != 2 {
		t.Fatalf("%d sessions, %v", len(list), err)
	}
	for _, got := range list {
		if got.ID == tomb.ID {
			if !got.Key.IsZero() || got.Ended == nil || got.Ends != tomb.Ends {
				t.Errorf("tombstone %+v", got)
			}
			continue
		}
		if got.Origin != v.Origin || got.Born != v.Born || got.Ends != v.Ends || got.Published != v.Published ||
			got.Supersedes != v.Supersedes {
			t.Errorf("have %+v, want %+v", got, v)
		}
	}
}

// A cutoff that requires a fresh sign-in does not replace one that does not. Cutoffs without the field Fresh can be
// read.
func TestFreshIsKept(t *testing.T) {
	dir, clock := stateDir(t), newClock()
	s := open(t, dir, "a", clock)
	plain := session.Cutoff{Issuer: "https://idp", Subject: "alice", Before: 9, End: session.End{Reason: session.ReasonKilled, At: clock.wall}}
	old := []byte(`{"Issuer":"https://idp","Subject":"bob","SID":"","Origin":{"Node":"","Boot":0},"Before":9,"Keep":0,"End":{"reason":"killed","at":"2026-01-02T03:04:05Z"}}`)
	err := s.db.Update(func(tx *bbolt.Tx) error {
		return tx.Bucket(bucketCutoffs).Put([]byte("https://idp\x00bob\x00\x000000000000000000"), append(binary.BigEndian.AppendUint32(nil, crc32.Checksum(old, castagnoli())), old...))
	})
	if err != nil {
		t.Fatal(err)
	}
	fresh := plain
	fresh.Fresh = 2_000_000_000
	for _, w := range []session.Cutoff{plain, fresh} {
		if err := s.SaveCutoff(w); err != nil {
			t.Fatal(err)
		}
	}
	var was session.Cutoff
	if err := json.Unmarshal(old, &was); err != nil || was.Subject != "bob" {
		t.Fatal(was, err)
	}
	for _, want := range [][]session.Cutoff{{plain, fresh, was}, {fresh, was}} {
		closeStore(t, s)
		s = open(t, dir, "a", clock)
		cutoffs, err := s.LoadCutoffs()
		if err != nil || !reflect.DeepEqual(cutoffs, want) {
			t.Errorf("have %+v, %v\nwant %+v", cutoffs, err, want)
		}
		s.DeleteCutoffSoon(plain)
	}
	closeStore(t, s)
}

func FuzzDecodeCutoff(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte("\x00\x00\x00\x00{}"))
	fresh := []byte(`{"Issuer":"https://idp","Subject":"alice","Before":9,"Fresh":2000000000,"End":{"reason":"killed"}}`)
	f.Add(append(binary.BigEndian.AppendUint32(nil, crc32.Checksum(fresh, castagnoli())), fresh...))
	f.Fuzz(func(t *testing.T, b []byte) {
		_ = decodeEntry(b, &storedCutoff{}) // it must not panic
	})
}

// The time when this host learned of a cutoff survives a reboot. If the wall clock was set back, the result is later,
// not earlier.
func TestCutoffIsDatedThroughAReboot(t *testing.T) {
	for _, step := range []time.Duration{0, -time.Hour} {
		dir, clock := stateDir(t), newClock()
		s := open(t, dir, "a", clock)
		w := session.Cutoff{Subject: "alice", Before: 9, End: session.End{Reason: session.ReasonKilled}, Learned: clock.boot.Add(-time.Minute)}
		if err := s.SaveCutoff(w); err != nil {
			t.Fatal(err)
		}
		for boot, want := range map[string]time.Duration{"a": 3 * time.Minute, "b": max(3*time.Minute+step, 0)} {
			closeStore(t, s)
			later := &testClock{boot: clock.boot.Add(2 * time.Minute), wall: clock.wall.Add(2*time.Minute + step)}
			s = open(t, dir, boot, later)
			cutoffs, err := s.LoadCutoffs()
			if err != nil || len(cutoffs) != 1 || later.boot.Sub(cutoffs[0].Learned) != want {
				t.Errorf("boot %s, wall clock %v: %+v, %v; want %v ago", boot, step, cutoffs, err, want)
			}
		}
		closeStore(t, s)
	}
}

// Regression test: on a full disk the end of an unknown session was acknowledged, and forgotten in a restart.
func TestJournalKeepsTheEndOfAnUnknownSession(t *testing.T) {
	dir, clock := stateDir(t), newClock()
	id := session.NewID()
	s := open(t, dir, "a", clock)
	if err := s.journal.add(id); err != nil { // as Save does when the file takes nothing
		t.Fatal(err)
	}
	closeStore(t, s)
	for range 2 { // it waits to be written the first time, and is in the file the second time
		s = open(t, dir, "a", clock)
		got := loadOne(t, s)
		if got.ID != id || got.Ended == nil || got.Until.Sub(clock.boot) < session.MaxLifetime {
			t.Errorf("%+v", got)
		}
		closeStore(t, s)
	}
	if s = open(t, dir, "a", clock); len(s.journal.ids()) != 0 {
		t.Error("the journal was not cleared")
	}
	closeStore(t, s)
}

// The mark of an end outlives its session, so it needs an entry of its own.
func TestTheMarkOfAnEndIsKept(t *testing.T) {
	dir, clock := stateDir(t), newClock()
	s := open(t, dir, "boot", clock)
	table, err := session.NewTable(session.TableConfig{Clock: clock, Cutoffs: s})
	if err != nil {
		t.Fatal(err)
	}
	for key := range byte(2) {
		made, err := table.Create(session.Session{Key: session.Key{key + 1}, Method: session.MethodBrowser,
			Identity: session.Identity{Issuer: "https://idp", Subject: "alice"}}, time.Hour)
		clock.pass(time.Minute)
		if _, endErr := table.End(made.ID, session.End{Reason: session.ReasonLogout}); err != nil || endErr != nil {
			t.Fatal(err, endErr)
		}
	}
	closeStore(t, s)
	s = open(t, dir, "boot", clock)
	defer closeStore(t, s)
	if list, err := s.LoadCutoffs(); err != nil || len(list) != 1 || !list[0].End.At.Equal(clock.Wall()) {
		t.Errorf("%+v, %v", list, err)
	}
}
