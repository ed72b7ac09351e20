// SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

func smallDisk(t *testing.T, size string) string {
	t.Helper()
	kit.Need(t, kit.Mounts)
	dir := stateDir(t)
	if err := syscall.Mount("curfew-test", dir, "tmpfs", 0, "mode=0700,size="+size); err != nil {
		t.Fatal("mount a small file system: ", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

func TestCutoffsOnAFullDisk(t *testing.T) {
	dir, clock := smallDisk(t, "4m"), newClock()
	s := open(t, dir, "a", clock)
	fill(t, filepath.Join(dir, "filler"))
	saved, err := 0, error(nil)
	for ; saved < 1000; saved++ {
		w := session.Cutoff{Subject: fmt.Sprint(saved), Before: 1, End: session.End{Message: strings.Repeat("x", 8000)}}
		if err = s.SaveCutoff(w); err != nil {
			break
		}
	}
	if saved < 100 || !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "used up") {
		t.Fatalf("after %d cutoffs: %v", saved, err)
	}
	check := func(when string) {
		t.Helper()
		if list, err := s.LoadCutoffs(); err != nil || len(list) != saved {
			t.Fatalf("%s: %d of %d cutoffs, %v", when, len(list), saved, err)
		}
	}
	_ = s.Close() // fails, because the disk is full
	s = Unopened(s.cfg)
	if err := s.Resume(); err != nil {
		t.Fatal(err)
	}
	check("after an upgrade")
	_ = s.Close()
	s = open(t, dir, "b", clock)
	check("after a restart")
	if err := os.Remove(filepath.Join(dir, "filler")); err != nil {
		t.Fatal(err)
	}
	closeStore(t, s)
	s = open(t, dir, "b", clock)
	defer closeStore(t, s)
	if check("with room"); len(s.cutoffs.list()) != 0 {
		t.Error("the journal was not cleared")
	}
}

func TestKillOnAFullDiskDoesNotRetryEarlierOnes(t *testing.T) {
	dir := smallDisk(t, "4m")
	s := open(t, dir, "a", newClock())
	defer s.Close() // fails, because the disk is full
	fill(t, filepath.Join(dir, "filler"))
	save := func(subject string) {
		w := session.Cutoff{Subject: subject, Before: 1, End: session.End{Message: strings.Repeat("x", 100_000)}}
		if err := s.SaveCutoff(w); err != nil {
			t.Fatal(err)
		}
	}
	save("alice")
	before := s.db.Stats().TxStats
	save("bob")
	if s.db.Stats().TxStats != before {
		t.Error("the second cutoff has used the session file")
	}
	if n := len(s.cutoffs.list()); n != 2 {
		t.Errorf("the journal has %d of 2 cutoffs", n)
	}
}

// The state of earlier releases has no journal of cutoffs.
func TestStoreOpensWithoutRoomForTheReserve(t *testing.T) {
	s := open(t, smallDisk(t, "512k"), "a", newClock())
	defer closeStore(t, s)
	if err := errors.Join(s.SaveCutoff(session.Cutoff{Before: 1}), s.CheckResumable()); err != nil {
		t.Error(err)
	}
}
