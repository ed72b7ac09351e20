// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

const year = 365 * 24 * time.Hour

// offer offers a record of about 1 KiB to a writer n times, and returns how many it has taken.
func offer(w *Writer, c class, n int) (taken int) {
	entries := make([]entry, n)
	for i := range entries {
		entries[i] = entry{class: c, record: []byte(`"` + strings.Repeat("x", 920) + `"`)}
	}
	w.append(entries)
	for _, e := range entries {
		if e.err == nil {
			taken++
		}
	}
	return taken
}

func TestFloodOfOneClassLeavesRoomForTheOthers(t *testing.T) {
	for _, flood := range []class{classConnection, classRefusal, classStranger} {
		synctest.Test(t, func(t *testing.T) {
			c := Config{Dir: t.TempDir(), Keep: year, MaxSize: 4 << 20}
			w := open(t, c)
			if taken := offer(w, flood, 5000); taken == 0 || w.size > c.MaxSize/10 {
				t.Errorf("%s: %d records with %d bytes", budgets[flood].name, taken, w.size)
			}
			w.Close()
			w = open(t, c) // a restart brings no new budget
			defer w.Close()
			for other := range classes {
				if taken := offer(w, other, 1); (taken == 1) == (other == flood) {
					t.Errorf("after a flood of %s, %d of %s are taken", budgets[flood].name, taken, budgets[other].name)
				}
			}
			time.Sleep(7 * 24 * time.Hour)
			if offer(w, flood, 1) != 1 {
				t.Errorf("%s have no room a week after their flood", budgets[flood].name)
			}
		})
	}
}

// A proxy process that sends all it can, in every class, cannot fill the disk. After it, sign-ins soon have room again.
func TestHostileProxyCannotFillTheDisk(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	synctest.Test(t, func(t *testing.T) {
		c := Config{Dir: t.TempDir(), Keep: year, MaxSize: 1 << 20}
		w := open(t, c)
		defer w.Close()
		for range 52 {
			for class := range classes {
				offer(w, class, 400)
			}
			time.Sleep(year / 52)
		}
		if size := w.older + w.size; size < c.MaxSize || size > c.MaxSize*3/2 {
			t.Errorf("the trail has %d bytes with a limit of %d", size, c.MaxSize)
		}
		if offer(w, classSession, 1) != 1 || offer(w, classAdmin, 1) != 1 || offer(w, classConnection, 1) != 0 {
			t.Error("a full trail must take sign-ins and actions of administrators, and no connections")
		}
		if w.SetLimits(year, 8*c.MaxSize); offer(w, classConnection, 1) != 1 {
			t.Error("a higher limit has no effect")
		}
	})
}

// threeFiles writes a trail whose files begin with the records 1, 3 and 5.
func threeFiles(t *testing.T) (dir string) {
	dir = t.TempDir()
	w := open(t, config(dir))
	defer w.Close()
	for i := 1; i <= 6; i++ {
		err := w.Append(false, fmt.Appendf(nil, `{"message":"%d"}`, i))
		if err == nil && (i == 2 || i == 4) {
			err = w.begin()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestVerifyFindsDeletedFiles(t *testing.T) {
	first, middle, last := segmentName("", 1), segmentName("", 3), segmentName("", 5)
	for _, tc := range []struct {
		files []string
		want  string
	}{
		{[]string{first}, "records 1 to 2 are missing before"},
		{[]string{middle}, "record 5 follows record 2"},
		{[]string{last}, "records 5 to 6 are missing after"},
		{[]string{headFile}, "head:1: this file is missing"},
		{[]string{first, last, headFile}, "head:1: this file is missing"},
		{[]string{first, middle, last}, "all audit log files are missing"},
	} {
		dir := threeFiles(t)
		for _, name := range tc.files {
			if err := os.Remove(filepath.Join(dir, name)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := Verify(dir, nil); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("without %v: %v, want %q", tc.files, err, tc.want)
		}
		write(t, dir, 1)
		if _, err := Verify(dir, nil); !errors.As(err, new(*Fault)) {
			t.Errorf("without %v, after a restart: %v", tc.files, err)
		}
	}
}

// The head of an older release has no first record, and that release has deleted expired files.
func TestOlderTrailWithExpiredFiles(t *testing.T) {
	dir := threeFiles(t)
	h, _ := readHead(dir)
	old, err := json.Marshal(h.position)
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, headFile), old, 0o600),
		os.Remove(segmentName(dir, 1))); err != nil {
		t.Fatal(err)
	}
	for last := uint64(6); last <= 7; last++ {
		if r, err := Verify(dir, nil); err != nil || r.First != 3 || r.Last != last {
			t.Errorf("%+v, %v", r, err)
		}
		write(t, dir, 1)
	}
}

func TestCurrentFileExpires(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, 3)
	w := open(t, config(dir))
	defer w.Close()
	for _, tc := range []struct {
		age  time.Duration
		last uint64
	}{{w.Keep / 2, 3}, {2 * w.Keep, 0}} {
		w.state.Begun = time.Now().Add(-tc.age)
		if err := errors.Join(os.Chtimes(segmentName(dir, 1), time.Time{}, w.state.Begun), w.tidy()); err != nil {
			t.Fatal(err)
		}
		if r, err := Verify(dir, nil); err != nil || r.Last != tc.last {
			t.Errorf("after %v: %+v, %v", tc.age, r, err)
		}
	}
	if err := w.Append(false, []byte("{}")); err != nil {
		t.Fatal(err)
	}
	if r, err := Verify(dir, nil); err != nil || r.First != 4 {
		t.Errorf("%+v, %v", r, err)
	}
}

// An agent that was stopped for longer than Keep deletes its last file at once.
func TestClosingAFileDoesNotRenewIt(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, 3)
	w := open(t, config(dir))
	defer w.Close()
	w.state.Begun = time.Now().Add(-2 * w.Keep)
	if err := errors.Join(os.Chtimes(segmentName(dir, 1), time.Time{}, w.state.Begun), w.tidy()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(segmentName(dir, 1)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the file is still there: %v", err)
	}
}

func TestFollower(t *testing.T) {
	dir := threeFiles(t)
	next := func(f *Follower, limit int, want string) {
		t.Helper()
		records, err := f.Next(limit)
		got := ""
		for _, r := range records {
			got += r.Message + r.Subject
		}
		if got != want || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	f := Follow(dir, 1)
	next(f, 2, "23")
	next(f, 9, "456")
	next(f, 9, "")
	write(t, dir, 1)
	next(f, 9, "user-0")
	next(Follow(dir, 100), 2, "12") // the position is from a trail that was replaced
	if err := os.Remove(segmentName(dir, 1)); err != nil {
		t.Fatal(err)
	}
	next(Follow(dir, 0), 1, "3")
}
