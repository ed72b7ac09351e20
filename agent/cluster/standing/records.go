// SPDX-License-Identifier: Apache-2.0

package standing

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// recordsFile has the records of all members, this node included.
const recordsFile = "records.json"

// storeSpacing is the shortest time between two writes for which nobody waits.
const storeSpacing = time.Second

// records has the latest record of each member. It is safe for concurrent use.
type records struct {
	path    string
	changed chan struct{} // has room for one

	writing sync.Mutex // held for the whole of store
	stored  int        // the changes that are on the disk

	mu      sync.Mutex
	byID    map[roster.ID]Record
	changes int
}

func newRecords(dir string) *records {
	return &records{path: filepath.Join(dir, recordsFile), changed: make(chan struct{}, 1), byID: map[roster.ID]Record{}}
}

// HasRecords reports whether a node has stored records in Config.Dir, which it does as soon as it runs in a cluster.
func HasRecords(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, recordsFile))
	return err == nil
}

// get returns the zero record for a member without one.
func (s *records) get(id roster.ID) Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byID[id]
}

// put keeps a record if it is the latest of its member, and reports that.
func (s *records) put(r Record) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !r.stamp.After(s.byID[r.id].stamp) {
		return false
	}
	s.byID[r.id] = r
	s.changes++
	wait.Wake(s.changed)
	return true
}

func (s *records) drop(id roster.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byID, id)
	s.changes++
	wait.Wake(s.changed)
}

// read returns the content of the file.
func (s *records) read() (list []sealed, err error) {
	body, err := os.ReadFile(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(body, &list)
	}
	return list, err
}

// store returns when all earlier changes are on the disk. It puts further records only once they are there, too.
func (s *records) store(further ...Record) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.mu.Lock()
	all, changes := maps.Clone(s.byID), s.changes
	s.mu.Unlock()
	if changes == s.stored && len(further) == 0 {
		return nil
	}
	for _, r := range further {
		all[r.id] = r
	}
	var list []sealed
	for _, r := range all {
		list = append(list, r.sealed)
	}
	body, _ := json.Marshal(list) // bytes: never fails
	if err := atomicfile.Write(s.path, body); err != nil {
		return err
	}
	s.stored = changes
	for _, r := range further {
		s.put(r)
	}
	return nil
}

// loadRecords reads the stored records. Without them this node may have forgotten a promise, like a restored one.
func (k *Keeper) loadRecords() error {
	stored, err := k.records.read()
	if err != nil {
		k.cfg.Log.Error("node records not read: waiting to receive them from another node", "error", err)
		return NoteBehind(k.cfg.Dir)
	}
	k.learnRecords(stored)
	return nil
}

// storeRecords writes the records after changes, and when ctx is done.
func (k *Keeper) storeRecords(ctx context.Context) {
	for last := false; !last; {
		select {
		case <-ctx.Done():
			last = true
		case <-k.records.changed:
		}
		if err := k.records.store(); err != nil {
			k.retryLog.Error(k.cfg.Log, "node records not stored", "error", err)
		}
		wait.For(ctx, storeSpacing)
	}
}
