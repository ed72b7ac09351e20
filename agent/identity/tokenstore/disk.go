// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"encoding/json"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
)

// KeySize is the length of Config.Key in bytes.
const KeySize = settings.TokenKeySize

// storedGrant is what the disk has of a grant: as JSON, encrypted with AES-256-GCM, and bound to the ID of the session. The key is not on
// the disk, so a copy of the disk is useless.
type storedGrant struct {
	openid.Registration
	Refresh   []byte    `json:"refresh"`
	Access    []byte    `json:"access"`
	IDToken   []byte    `json:"id_token"`
	Confirmed time.Time `json:"confirmed"`

	Issued time.Time           `json:"issued,omitzero"`
	Groups openid.GroupSources `json:"groups,omitzero"`
}

func newAEAD(key []byte) (cipher.AEAD, error) {
	if len(key) != KeySize {
		return nil, fmt.Errorf("key of %d bytes, want %d", len(key), KeySize)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func (s *Store) encrypt(e *entry) ([]byte, error) {
	t := &e.Tokens
	plain, err := json.Marshal(storedGrant{e.Provider.Registration(), t.Refresh, t.Access, t.IDToken, e.confirmed,
		t.Issued, t.Groups})
	if err != nil {
		return nil, err
	}
	defer clear(plain)
	return s.aead.Seal(nil, nil, plain, e.Session[:]), nil
}

func (s *Store) decrypt(id session.ID, encrypted []byte) (g storedGrant, err error) {
	plain, err := s.aead.Open(nil, nil, encrypted, id[:])
	if err != nil {
		return g, fmt.Errorf("encrypted with another key: %w", err)
	}
	defer clear(plain)
	var stored struct {
		storedGrant
		Asked time.Time `json:"asked"` // Confirmed in the first release
	}
	err = json.Unmarshal(plain, &stored)
	stored.Confirmed = cmp.Or(stored.Confirmed, stored.Asked)
	return stored.storedGrant, err
}

// save writes the grant of a live session to the disk. If that fails, the session goes on, but cannot be revalidated after a restart.
func (s *Store) save(id session.ID) {
	s.mu.Lock()
	e := s.entries[id]
	if e == nil {
		s.mu.Unlock()
		return
	}
	encrypted, err := s.encrypt(e)
	s.mu.Unlock()
	if err == nil {
		err = s.cfg.Disk.PutTokens(id, encrypted)
	}
	if err != nil {
		s.cfg.Counts.Inc(EventTokensNotStored)
		s.cfg.Log.Error("tokens not stored: the session cannot be revalidated after a restart", "session", id, "error", err)
	}
	s.mu.Lock()
	_, live := s.entries[id]
	s.mu.Unlock()
	if !live { // the session ended meanwhile
		s.deleteStored(id)
	}
}

func (s *Store) deleteStored(id session.ID) {
	if !id.IsZero() {
		s.cfg.Disk.DeleteTokensSoon(id)
	}
}

// Load loads the grants that an earlier process has stored. Those of ended sessions are revoked. The key changes when
// the host restarts: grants that cannot be decrypted wait for Unlock if Config.AwaitsKey says so, and are otherwise
// dropped. Grants of providers that are no longer configured are dropped, too, and Load returns their live sessions.
// Call it before Run.
func (s *Store) Load() (orphaned []session.ID, err error) {
	stored, err := s.cfg.Disk.LoadTokens()
	if err != nil {
		return nil, fmt.Errorf("token store: %w", err)
	}

	keyMayReturn := s.cfg.People.AwaitsKey()
	for id, encrypted := range stored {
		if s.load(id, encrypted, keyMayReturn) {
			orphaned = append(orphaned, id)
		}
	}
	return orphaned, nil
}

// load loads one grant, and reports whether it belongs to a live session whose provider is no longer configured.
func (s *Store) load(id session.ID, encrypted []byte, keyMayReturn bool) (isOrphan bool) {
	g, err := s.decrypt(id, encrypted)
	p := s.cfg.Find(g.Registration)
	switch {
	case err != nil && keyMayReturn:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.locked[id] = encrypted
		return false
	case err != nil:
		s.cfg.Log.Warn("tokens dropped: the session cannot be revalidated", "session", id, "error", err)
	case p == nil:
		s.cfg.Log.Warn("tokens dropped: their provider was removed from the configuration", "session", id, "provider", g.Provider)
		_, isOrphan = s.cfg.Sessions.Identity(id)
	default:
		grant := Grant{Session: id, Provider: p, Tokens: openid.Tokens{Refresh: g.Refresh, Access: g.Access,
			IDToken: g.IDToken, Issued: g.Issued, Groups: g.Groups}}
		s.resume(&entry{Grant: grant, confirmed: g.Confirmed})
		return false
	}

	s.cfg.Counts.Inc(EventTokensLost)
	s.deleteStored(id)
	return isOrphan
}

// resume adds a stored grant. Sessions can begin and end meanwhile.
func (s *Store) resume(e *entry) {
	s.mu.Lock()
	if s.entries[e.Session] == nil {
		s.entries[e.Session] = e
	}
	s.mu.Unlock()
	if _, live := s.cfg.Sessions.Identity(e.Session); live {
		return
	}
	if g, ok := s.Take(e.Session); ok {
		s.revokeLate(revocation{Grant: g}, firstRevokeRetry) // after a start, the provider has not been reached yet
	}
}
