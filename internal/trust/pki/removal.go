// SPDX-License-Identifier: Apache-2.0

package pki

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

const (
	removalsFile = "removed.json"
	// removalLifetime is longer than any certificate of the removed node can last.
	removalLifetime = 180 * 24 * time.Hour
	maxRemovals     = 20_000
	maxText         = 64 // bytes of a name
)

// ErrNotStored means that a removal is in effect, but not on the disk. Other nodes know its text, which must stay.
var ErrNotStored = errors.New(phrase.RemovalNotStored)

// Removal says that a node was removed from its cluster. An authority has signed it with the root key.
type Removal struct {
	Node      string `json:"node"` // ID
	Name      string `json:"name"`
	By        string `json:"by"` // the name of the authority
	At        int64  `json:"at"` // seconds since 1970
	Signature []byte `json:"signature"`
}

func (r Removal) digest() []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "curfew removal 1\n%q\n%q\n%q\n%d", r.Node, r.Name, r.By, r.At))
	return sum[:]
}

func (r Removal) expired(now time.Time) bool { return now.Sub(time.Unix(r.At, 0)) > removalLifetime }

// before orders the records of two authorities that removed the same node: all nodes keep the same one.
func (r Removal) before(other Removal) bool {
	return cmp.Or(cmp.Compare(r.At, other.At), bytes.Compare(r.Signature, other.Signature)) < 0
}

func (r Removal) check(root certificate) error {
	if root.Certificate == nil {
		return ErrNotMember
	}
	key, ok := root.PublicKey.(*ecdsa.PublicKey)
	if !ok || !IsID(r.Node) || len(r.Name) > maxText || len(r.By) > maxText || !ecdsa.VerifyASN1(key, r.digest(), r.Signature) {
		return errors.New("the removal wasn't signed by an authority node")
	}
	return nil
}

// RemovedError refuses a node that was removed.
type RemovedError struct{ Removal Removal }

func (e *RemovedError) Error() string {
	return fmt.Sprintf("node %s was removed from the cluster by %s on %s", e.Removal.Name, e.Removal.By, time.Unix(e.Removal.At, 0).Format(time.DateTime))
}

// CloseReason implements mesh.Refusal. It returns the removal for AcceptRemovals of the refused node.
func (e *RemovedError) CloseReason() string {
	text, _ := json.Marshal([]Removal{e.Removal}) // strings and numbers: never fails
	return string(text)
}

// removals are the known removals by ID, and their encoding for other nodes. The map is never modified, only replaced.
type removals struct {
	byNode   map[string]Removal
	batches  [][]byte  // created by Identity.Removals
	serving  []Removal // created by Identity.MayServe
	unstored bool      // the last write has failed; guarded by Identity.writing
}

// newRemovals returns those in a list that have not expired and are signed by the root.
func newRemovals(list []Removal, root certificate, now time.Time) removals {
	known := removals{byNode: map[string]Removal{}}
	for _, r := range list {
		if !r.expired(now) && r.check(root) == nil {
			known.byNode[r.Node] = r
		}
	}
	return known
}

// Remove removes a node: Verify refuses it from now on. It returns the removal for AcceptRemovals of the other nodes. Only an
// authority can do this.
func (i *Identity) Remove(id, name string) ([]byte, error) {
	return i.issue(Removal{Node: id, Name: shorten(name), By: shorten(i.cfg.Name)})
}

// issue signs and stores a removal, unless it is known. It returns no data if nothing has taken effect.
func (i *Identity) issue(r Removal) ([]byte, error) {
	s := i.load()
	if s.RootKey.PrivateKey == nil {
		return nil, ErrNotAuthority
	}
	if known, ok := i.Removal(r.Node); ok && !known.expired(i.cfg.Now()) {
		_, err := i.accept(nil) // repeats a write that has failed
		return []byte((&RemovedError{known}).CloseReason()), err
	}
	if len(i.RemovedSince(time.Time{}, maxRemovals)) == maxRemovals {
		return nil, errors.New("too many nodes were removed in the last 180 days; create a new root: curfew cluster reset")
	}
	if err := r.sign(s.RootKey, i.cfg.Now()); err != nil {
		return nil, err
	}
	_, err := i.accept([]Removal{r})
	return []byte((&RemovedError{r}).CloseReason()), err
}

func (r *Removal) sign(rootKey privateKey, now time.Time) (err error) {
	r.At = now.Unix()
	if r.Signature, err = ecdsa.SignASN1(rand.Reader, rootKey.PrivateKey, r.digest()); err != nil {
		return fmt.Errorf("sign removal: %w", err)
	}
	return nil
}

// shorten returns at most maxText bytes of valid UTF-8: JSON would change anything else, and the signature would not match.
func shorten(name string) string { return listing.Prefix(name, maxText) }

// AcceptRemovals stores removals that another node has sent, and returns those that are new. It ignores expired ones and
// refuses all if one has no valid signature.
func (i *Identity) AcceptRemovals(data []byte) ([]Removal, error) {
	var list []Removal
	if err := json.Unmarshal(data, &list); err != nil {
		return nil, fmt.Errorf("removals: %w", err)
	}
	return i.accept(list)
}

func (i *Identity) accept(list []Removal) ([]Removal, error) {
	i.writing.Lock()
	defer i.writing.Unlock()
	next, changed := removals{byNode: maps.Clone(i.removed.byNode)}, false // only changed under i.writing
	var news []Removal
	for _, r := range list {
		known, removed := next.byNode[r.Node]
		if r.expired(i.cfg.Now()) || removed && !r.before(known) {
			continue
		}
		if err := r.check(i.load().Root); err != nil {
			return nil, err
		}
		if !removed {
			news = append(news, r)
		}
		next.byNode[r.Node], changed = r, true
	}
	if !changed && !i.removed.unstored {
		return nil, nil
	}
	return news, i.replace(next)
}

// replace uses new removals. If it returns an error, they are lost at the next restart. The caller holds i.writing.
func (i *Identity) replace(next removals) error {
	i.publish(func() { i.removed = next })
	if err := next.write(i.cfg.Dir); err != nil {
		i.removed.unstored = true
		return fmt.Errorf("%w: %w", ErrNotStored, err)
	}
	return nil
}

// Removal returns the removal of a node, if it was removed.
func (i *Identity) Removal(id string) (Removal, bool) {
	i.mu.RLock()
	defer i.mu.RUnlock()
	r, ok := i.removed.byNode[id]
	return r, ok
}

// RemovedSince returns the removals after an instant, the latest first, and at most limit of them.
func (i *Identity) RemovedSince(after time.Time, limit int) []Removal {
	i.mu.RLock()
	list := slices.Collect(maps.Values(i.removed.byNode))
	i.mu.RUnlock()
	list = slices.DeleteFunc(list, func(r Removal) bool { return r.At < after.Unix() })
	slices.SortFunc(list, func(a, b Removal) int { return cmp.Compare(b.At, a.At) })
	return list[:min(len(list), limit)]
}

// Removals returns all removals for other nodes, in batches of some kilobytes. Nodes that know the same removals return the
// same batches. The caller must not modify them.
func (i *Identity) Removals() [][]byte {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.removed.batches == nil {
		i.removed.batches = i.removed.encode()
	}
	return i.removed.batches
}

// encode groups removals by the first two digits of the ID, so that one more changes one batch.
func (r removals) encode() [][]byte {
	groups := map[string][]Removal{}
	for _, id := range slices.Sorted(maps.Keys(r.byNode)) {
		groups[id[:2]] = append(groups[id[:2]], r.byNode[id])
	}
	batches := [][]byte{}
	for _, prefix := range slices.Sorted(maps.Keys(groups)) {
		batch, _ := json.Marshal(groups[prefix]) // strings and numbers: never fails
		batches = append(batches, batch)
	}
	return batches
}

// Expire deletes old removals.
func (i *Identity) Expire() error {
	i.writing.Lock()
	defer i.writing.Unlock()
	next := removals{byNode: maps.Clone(i.removed.byNode)}
	maps.DeleteFunc(next.byNode, func(_ string, r Removal) bool { return r.expired(i.cfg.Now()) })
	if len(next.byNode) == len(i.removed.byNode) {
		return nil
	}
	return i.replace(next)
}

func readRemovals(dir string, root certificate, now time.Time) (removals, error) {
	var list []Removal
	path := filepath.Join(dir, removalsFile)
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &list)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return removals{}, fmt.Errorf("%s: %w", path, err)
	}
	return newRemovals(list, root, now), nil
}

func (r removals) write(dir string) error {
	return writeRemovals(dir, slices.Collect(maps.Values(r.byNode)))
}

// writeBeside stores the removals for the next state beside the present ones. A reader takes those that its root has
// signed. So a crash loses none, whether it comes before or after the write of the state.
func (i *Identity) writeBeside(next removals) error {
	present := i.RemovedSince(time.Time{}, math.MaxInt)
	return writeRemovals(i.cfg.Dir, slices.AppendSeq(present, maps.Values(next.byNode)))
}

func writeRemovals(dir string, list []Removal) error {
	data, _ := json.Marshal(list) // strings and numbers: never fails
	return atomicfile.Write(filepath.Join(dir, removalsFile), data)
}
