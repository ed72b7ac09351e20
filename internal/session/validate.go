// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"fmt"
)

// Validate records that the provider has just confirmed a session, with the current claims of its user. When it
// returns without an error, this is on the disk and on its way to other nodes. It returns an EndedError or
// ErrNotFound, and an error if identity is another user.
func (t *Table) Validate(id ID, identity Identity) error {
	t.mu.Lock()
	e := t.byID[id]
	if e == nil {
		t.mu.Unlock()
		return ErrNotFound
	}
	if _, err := t.aliveLocked(e); !NotEnded(err) {
		t.mu.Unlock()
		return err
	}
	if !sameIdentity(e.identity.Identity, identity) {
		t.mu.Unlock()
		return fmt.Errorf("session %s doesn't belong to %q at %q", id.Short(), identity.Subject, identity.Issuer)
	}
	at, known := t.remoteOf(e, t.cfg.Clock.Boot())
	if !known {
		t.mu.Unlock()
		return fmt.Errorf("session %s: the clock of the node that created it is unknown", id.Short())
	}
	r := t.recordLocked(e)
	r.Identity, r.Validated = identity, max(at, r.Validated+1)
	var changed bool
	t.changeLocked(e, func() { changed = t.describeLocked(e, &r) })
	s := t.sessionLocked(e)
	t.noteGroupsLocked(&identity)
	lock, locked := t.lockForLocked(&identity)
	t.mu.Unlock()
	if locked { // a new name or group
		_, err := t.EndAll([]ID{id}, lock.End)
		return errors.Join(&EndedError{ID: id, End: lock.End}, err)
	}
	if changed {
		t.cfg.Observer.IdentityChanged(s)
	}
	if t.cfg.Peers != nil {
		t.cfg.Peers.Validated(r)
	}
	return t.save(s)
}

// describeLocked takes over the claims of a record, and reports whether they changed. The caller updates the digest.
func (t *Table) describeLocked(e *entry, r *Record) (changed bool) {
	if e.identity == nil || r.Tombstone() {
		return false
	}
	e.validated = r.Validated
	if limit := t.overdue[e.id]; limit != 0 && t.confirmedWithinLocked(e, limit) {
		delete(t.overdue, e.id)
	}
	if equalIdentity(e.identity.Identity, *t.withEmailTrust(&r.Identity)) {
		return false
	}
	old, renamed := e.identity, e.identity.namesByKind() != r.Identity.namesByKind()
	if renamed {
		t.noteNamesLocked(e, e.born)
	}
	user := r.Identity
	user.Issuer, user.Subject = old.Issuer, old.Subject // those of a contradicting record can differ
	e.identity = t.internLocked(&user, e.created)
	t.releaseLocked(&old.Identity)
	if renamed {
		t.noteNamesLocked(e, max(e.validated, e.born+1))
	}
	return true
}
