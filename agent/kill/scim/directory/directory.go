// SPDX-License-Identifier: Apache-2.0

// Package directory stores the users and groups that SCIM clients provisioned, in memory, on disk, and on every node in
// a cluster. When a record has two versions, the newer one wins but keeps the older one's names.
//
// It doesn't deal with HTTP or locks. A record from another node never terminates a session or lets anyone in.
package directory

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
)

// Limits for each client. Deleted records count until they expire.
const (
	maxRecords = 100_000
	maxBytes   = 64 << 20
)

// ErrFull means that a record was not stored because of a limit.
var ErrFull = fmt.Errorf("a client can store up to %d users and groups, with a limit of %d KiB each and %d MiB in total",
	maxRecords, maxRecord>>10, maxBytes>>20)

// Disk stores records as JSON. A nil value deletes its key.
type Disk interface {
	PutRecords(map[string][]byte) error
	LoadRecords() ([][]byte, error)
}

// Config of a Directory.
type Config struct {
	Disk   Disk // nil: records are only in memory
	Fanout *fanout.Fanout
	// Ready returns an error while this node may have missed changes.
	Ready func() error
	// Clients returns the names of the configured clients. Other nodes can add records only for these.
	Clients func() []string
	Now     func() time.Time
	Log     *slog.Logger
}

// Directory is safe for concurrent use.
type Directory struct {
	cfg     Config
	writing chan struct{} // has room for one: writes reach the disk and the tables in the same order

	mu       sync.RWMutex
	tables   map[string]*table // by client
	caughtUp map[string]bool   // by client
}

// New returns an empty Directory. Call Load before all other methods.
func New(c Config) *Directory {
	return &Directory{cfg: c, writing: make(chan struct{}, 1), tables: map[string]*table{}, caughtUp: map[string]bool{}}
}

// Load reads the stored records.
func (d *Directory) Load() error {
	if d.cfg.Disk == nil {
		return nil
	}
	stored, err := d.cfg.Disk.LoadRecords()
	if err != nil {
		return fmt.Errorf("load provisioned users: %w", err)
	}
	for _, encoded := range stored {
		var r Record
		if err := json.Unmarshal(encoded, &r); err != nil {
			return fmt.Errorf("load provisioned users: %w", err)
		}
		d.putLocked(newEntry(r))
	}
	return nil
}

var noRecords = &table{}

// tableLocked returns a client's table for reading.
func (d *Directory) tableLocked(client string) *table { return cmp.Or(d.tables[client], noRecords) }

func (d *Directory) putLocked(e *entry) {
	if d.tables[e.Client] == nil {
		d.tables[e.Client] = &table{}
	}
	d.tables[e.Client].put(e)
}

// Get returns a record that this node has, which may be deleted.
func (d *Directory) Get(k Key) (Record, bool) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if e := d.tableLocked(k.Client).get(k); e != nil {
		return e.Record, true
	}
	return Record{}, false
}

// Find returns the records with a Name, in any letter case, an ExternalID or a Subject. It includes deleted ones.
func (d *Directory) Find(client string, kind Kind, attribute Attribute, value string) (list []*Record) {
	d.mu.RLock()
	for _, e := range d.tableLocked(client).index[indexKeyOf(kind, attribute, value)] {
		list = append(list, &e.Record)
	}
	d.mu.RUnlock()
	return oldestFirst(list)
}

// All returns all records of a kind, also deleted ones. As with Find, the oldest comes first, and the caller must not
// modify them.
func (d *Directory) All(client string, kind Kind) (list []*Record) {
	d.mu.RLock()
	for e := range d.tableLocked(client).all() {
		if e.Kind == kind {
			list = append(list, &e.Record)
		}
	}
	d.mu.RUnlock()
	return oldestFirst(list)
}

func oldestFirst(list []*Record) []*Record {
	slices.SortFunc(list, func(a, b *Record) int {
		return cmp.Or(cmp.Compare(a.Created, b.Created), cmp.Compare(a.ID, b.ID))
	})
	return list
}

// save stores r as the newest version of its record, unless nothing has changed. It returns the stored record.
func (d *Directory) save(r Record) (Record, error) {
	old, _ := d.Get(r.Key)
	if bytes.Equal(encode(old), encode(r)) {
		return r, nil
	}
	r.Version = max(d.cfg.Now().UnixNano(), old.Version+1)
	r.Created = cmp.Or(r.Created, r.Version)
	if err := d.add([]Record{r}); err != nil {
		return r, err
	}
	stored, _ := d.Get(r.Key)
	return stored, nil
}

// add merges records of one client into the directory. It leaves out those that are invalid or do not fit, and returns
// an error for them. The others are on the disk when it returns, unless the disk has failed.
func (d *Directory) add(list []Record) error {
	if len(list) == 0 {
		return nil
	}
	d.writing <- struct{}{}
	defer func() { <-d.writing }()
	changed, refused := d.changes(list)
	encoded := map[string][]byte{}
	for k, e := range changed {
		encoded[diskKey(k)] = encode(e.Record)
	}
	if err := d.write(encoded); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range changed {
		d.putLocked(e)
	}
	return refused
}

// changes returns the entries that records of one client add or replace.
func (d *Directory) changes(list []Record) (changed map[Key]*entry, refused error) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	t, now := d.tableLocked(list[0].Client), d.cfg.Now()
	changed, count, size := map[Key]*entry{}, t.count, t.size
	for _, r := range list {
		if err := r.check(now); err != nil {
			refused = err
			continue
		}
		old, more := cmp.Or(changed[r.Key], t.get(r.Key)), 0
		if old == nil {
			old, more = &entry{Record: r}, 1
		}
		switch e := newEntry(merge(old.Record, r)); {
		case e.hash == old.hash, more == 1 && e.expired(now):
		case e.size > maxRecord, count+more > maxRecords, size+e.size-old.size > maxBytes:
			refused = ErrFull
		default:
			changed[r.Key], count, size = e, count+more, size+e.size-old.size
		}
	}
	return changed, refused
}

func diskKey(k Key) string {
	sum := k.sum()
	return string(sum[:])
}

func (d *Directory) write(encoded map[string][]byte) error {
	if d.cfg.Disk == nil || len(encoded) == 0 {
		return nil
	}
	return d.cfg.Disk.PutRecords(encoded)
}

// expire forgets the records that were deleted long ago.
func (d *Directory) expire() error {
	d.writing <- struct{}{}
	defer func() { <-d.writing }()
	var expired []*entry
	keys, now := map[string][]byte{}, d.cfg.Now()
	d.mu.RLock()
	for _, t := range d.tables {
		for e := range t.all() {
			if e.expired(now) {
				expired, keys[diskKey(e.Key)] = append(expired, e), nil
			}
		}
	}
	d.mu.RUnlock()
	if err := d.write(keys); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range expired {
		d.tables[e.Client].remove(e)
	}
	return nil
}

// addOf is add for records from another node, which must be of the client that was asked about.
func (d *Directory) addOf(client string, list []Record) error {
	if slices.ContainsFunc(list, func(r Record) bool { return r.Client != client }) {
		return errors.New("another node sent a record that belongs to a different client")
	}
	return d.add(list)
}
