// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"
)

// A connection is not admitted while another call still applies a kill.
func TestApplyWaitsForKillsUnderWay(t *testing.T) {
	dir := t.TempDir()
	l := newLocalKills(dir)
	if err := (localKill{Subject: "alice"}).write(dir); err != nil {
		t.Fatal(err)
	}
	started, finish := make(chan struct{}), make(chan struct{})
	applied := false // guarded by the lock that is tested
	var first sync.WaitGroup
	first.Go(func() {
		err := l.apply(func(localKill) error {
			close(started)
			<-finish
			applied = true
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
	<-started
	second := make(chan bool)
	go func() {
		if err := l.apply(func(localKill) error { return nil }); err != nil {
			t.Error(err)
		}
		second <- applied
	}()
	select {
	case <-second:
		t.Error("returned while the kill was being carried out")
	case <-time.After(50 * time.Millisecond):
		close(finish)
		if !<-second {
			t.Error("returned before the kill was carried out")
		}
	}
	first.Wait()
}

// An agent that starts during "curfew kill --local" takes the file away. No note may be lost.
func TestStartLosesNoNote(t *testing.T) {
	dir := t.TempDir()
	var mu sync.Mutex
	seen := map[string]bool{}
	read := func(k localKill) error {
		mu.Lock()
		defer mu.Unlock()
		seen[k.Subject] = true
		return nil
	}
	var writers sync.WaitGroup
	const each = 50
	written := make(chan struct{}, 4*each)
	for w := range 4 {
		writers.Go(func() {
			for i := range each {
				if err := (localKill{Subject: fmt.Sprintf("%d-%d", w, i)}).write(dir); err != nil {
					t.Error(err)
				}
				written <- struct{}{}
			}
		})
	}
	done := make(chan struct{})
	go func() { writers.Wait(); close(done) }()
	for over := false; !over; {
		for range 10 { // write gives up on an agent that restarts again and again
			select {
			case <-written:
			case <-done:
				over = true
			}
		}
		l := newLocalKills(dir)
		if err := l.applyAndRemove(read); err != nil {
			t.Fatal(err)
		}
	}
	if len(seen) != 4*each {
		t.Errorf("read %d notes of %d", len(seen), 4*each)
	}
}

// An upgrade goes on after that error. The new process must admit nobody until it has applied the note.
func TestUnreadableNoteOutlastsATakeover(t *testing.T) {
	var ended []string
	end := func(k localKill) error {
		ended = append(ended, k.Subject)
		return nil
	}

	// Not even root can read through a loop of links.
	notes := newLocalKills(t.TempDir())
	loop := filepath.Join(t.TempDir(), localKillsFile)
	if err := errors.Join(os.Symlink(loop, loop), os.Symlink(loop, notes.path)); err != nil {
		t.Fatal(err)
	}

	if err := notes.applyAndRemove(end); err == nil {
		t.Error("the takeover has no error")
	}
	if err := notes.apply(end); err == nil {
		t.Error("a connection would be admitted")
	}

	if err := errors.Join(os.Remove(loop), localKill{Subject: "alice"}.write(filepath.Dir(loop))); err != nil {
		t.Fatal(err)
	}
	if err := notes.apply(end); err != nil || !slices.Equal(ended, []string{"alice"}) {
		t.Errorf("once the note can be read, it ends %v: %v", ended, err)
	}
}

func TestFailedReadIsNotTheEndOfTheNotes(t *testing.T) {
	// A directory can be opened, but not read. Its entry gives it a size.
	notes := newLocalKills(t.TempDir())
	if err := os.MkdirAll(filepath.Join(notes.path, "entry"), 0o700); err != nil {
		t.Fatal(err)
	}

	if err := notes.apply(func(localKill) error { return nil }); !errors.Is(err, syscall.EISDIR) {
		t.Errorf("the error is: %v", err)
	}
}
