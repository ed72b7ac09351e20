// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// A sum can wait for hours. So a file has a copy of the waiting sums. Stopped removes it: a file that is there at the
// start means that the last process has not stopped in order.

const (
	sumsPrefix   = "audit-sums-" // each process has its own file, because two run during an upgrade
	saveInterval = 30 * time.Second
	// savePause is the least time between two copies. A sum that was written calls for a copy without it.
	savePause = time.Second
)

// savedSums is the file. It is safe for concurrent use.
type savedSums struct {
	mu      sync.Mutex // held while the file is written
	path    string
	hash    [sha256.Size]byte // of its content
	removed bool
}

// KeepSums keeps a copy of the waiting sums in a directory, until ctx is done. First it records the sums of processes
// that have crashed, and a gap for each. It leaves that out if this process has taken over from one that still runs.
func (r *Recorder) KeepSums(ctx context.Context, dir string, tookOver bool) error {
	files, _ := os.ReadDir(dir) // the first copy fails too
	for _, f := range files {
		if !tookOver && strings.HasPrefix(f.Name(), sumsPrefix) && filepath.Ext(f.Name()) == ".json" {
			r.recoverSums(filepath.Join(dir, f.Name()))
		}
	}
	path := filepath.Join(dir, fmt.Sprint(sumsPrefix, time.Now().UnixNano(), ".json"))
	for {
		if err := r.saved.save(path, r.Pending(&api.AuditQuery{})); err != nil {
			r.retryLog.Warn(r.Log, "aggregated audit records not saved: a crash would lose them", "error", err)
		}
		pause := time.After(savePause)
		select {
		case <-ctx.Done():
		case <-r.repeats.written:
		case <-time.After(saveInterval):
		}
		select {
		case <-ctx.Done():
			return nil
		case <-pause:
		}
	}
}

func (r *Recorder) recoverSums(path string) {
	text, err := os.ReadFile(path)
	var sums []api.AuditRecord
	lost := "its last minute"
	if cmp.Or(err, json.Unmarshal(text, &sums)) != nil {
		sums, lost = nil, "its last few hours"
	}
	r.repeats.writeAll(sums)
	gap := r.dated(api.AuditRecord{Action: api.AuditGap, Message: phrase.Crash +
		" (unclean shutdown): its last records, and the repeated connections and refusals from " + lost +
		", may be missing or duplicated"})
	if err := r.addNow([]api.AuditRecord{gap}); err != nil { // it waits for the sums too
		r.Log.Warn("the gap after a crash may be missing from the audit log", "error", err)
	}
	_ = os.Remove(path) // if it stays, the next start records the gap again
}

func (s *savedSums) save(path string, sums []api.AuditRecord) error {
	slices.SortFunc(sums, func(a, b api.AuditRecord) int { return a.Time.Compare(b.Time) })
	text, _ := json.Marshal(sums) // all types have a JSON form
	hash := sha256.Sum256(text)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.removed || hash == s.hash {
		return nil
	}
	s.path = path
	if err := atomicfile.Write(path, text); err != nil {
		return err
	}
	s.hash = hash
	return nil
}

// Stopped notes that the trail has all records of this process, also those of Flush.
func (r *Recorder) Stopped() {
	s := &r.saved
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removed = true
	_ = os.Remove(s.path) // if it stays, the next start records a gap
}
