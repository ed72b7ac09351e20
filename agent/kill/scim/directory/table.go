// SPDX-License-Identifier: Apache-2.0

package directory

import (
	"iter"
	"slices"

	"github.com/curfew-proxy/curfew/internal/session"
)

// buckets is the number of parts in which two nodes compare the records of a client.
const buckets = 256

// entry is a record in memory. It is never modified.
type entry struct {
	Record
	bucket uint8
	hash   uint64 // of the JSON
	size   int    // of the JSON
}

func newEntry(r Record) *entry {
	encoded := encode(r)
	return &entry{r, r.sum()[0], hashOf(encoded), len(encoded)}
}

// indexKey is a current value of an attribute, or a Subject.
type indexKey struct {
	kind      Kind
	attribute Attribute
	value     string
}

func indexKeyOf(kind Kind, attribute Attribute, value string) indexKey {
	if attribute == Name {
		value = session.FoldName(value)
	}
	return indexKey{kind, attribute, value}
}

func (e *entry) indexKeys() (keys []indexKey) {
	for attribute, value := range map[Attribute]string{Name: e.Name, ExternalID: e.ExternalID} {
		if value != "" {
			keys = append(keys, indexKeyOf(e.Kind, attribute, value))
		}
	}
	for _, f := range e.Former {
		if f.Attribute == Subject {
			keys = append(keys, indexKeyOf(e.Kind, Subject, f.Value))
		}
	}
	return keys
}

// table has the records of one client. The zero value is ready. Guarded by Directory.mu.
type table struct {
	buckets     [buckets]map[Key]*entry
	digest      [buckets]uint64 // the XOR of the hashes in each bucket
	index       map[indexKey][]*entry
	count, size int
}

func (t *table) get(k Key) *entry { return t.buckets[k.sum()[0]][k] }

// put adds an entry, or replaces the one with its key.
func (t *table) put(e *entry) {
	if old := t.buckets[e.bucket][e.Key]; old != nil {
		t.remove(old)
	}
	if t.buckets[e.bucket] == nil {
		t.buckets[e.bucket] = map[Key]*entry{}
	}
	if t.index == nil {
		t.index = map[indexKey][]*entry{}
	}
	t.buckets[e.bucket][e.Key] = e
	t.digest[e.bucket] ^= e.hash
	t.count, t.size = t.count+1, t.size+e.size
	for _, k := range e.indexKeys() {
		t.index[k] = append(t.index[k], e)
	}
}

func (t *table) remove(e *entry) {
	delete(t.buckets[e.bucket], e.Key)
	t.digest[e.bucket] ^= e.hash
	t.count, t.size = t.count-1, t.size-e.size
	for _, k := range e.indexKeys() {
		if t.index[k] = slices.DeleteFunc(t.index[k], func(o *entry) bool { return o == e }); len(t.index[k]) == 0 {
			delete(t.index, k)
		}
	}
}

func (t *table) all() iter.Seq[*entry] {
	return func(yield func(*entry) bool) {
		for i := range t.buckets {
			for _, e := range t.buckets[i] {
				if !yield(e) {
					return
				}
			}
		}
	}
}
