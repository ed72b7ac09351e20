// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"bytes"
	"crypto/x509"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/tokenstore"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/session/store"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/util/counter"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

// lateClock reads a time after all that the samples have.
type lateClock struct{}

func (lateClock) Boot() session.Instant   { return 1 << 60 }
func (lateClock) Coarse() session.Instant { return 1 << 60 }
func (lateClock) Wall() time.Time         { return time.Now() }

func openStore(t *testing.T, dir, bootID string) *store.Store {
	t.Helper()
	kit.Check(t, os.Chmod(dir, 0o700))
	c := store.Config{Dir: dir, BootID: bootID, Clock: lateClock{}, OnError: func(error) {}}
	if mark, err := os.OpenFile(dir+".mark", os.O_RDWR, 0); err == nil { // older samples have none
		t.Cleanup(func() { mark.Close() })
		c.Mark = mark
	}
	return kit.Must(store.Open(c))(t)
}

// entries reads the sessions and cutoffs of a session file without package store.
func entries(t *testing.T, dir string) (byKey map[string]any, bootID string) {
	t.Helper()
	db := kit.Must(bbolt.Open(filepath.Join(dir, store.FileName), 0, &bbolt.Options{ReadOnly: true}))(t)
	defer db.Close()
	byKey = map[string]any{}
	kit.Check(t, db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			if slices.Contains([]string{"meta", "tokens", "directory"}, string(name)) {
				return nil
			}
			return b.ForEach(func(key, value []byte) error {
				entry := decode(t, value[4:]).(map[string]any) // after the checksum
				byKey[hex.EncodeToString(key)], bootID = entry, entry["boot_id"].(string)
				return nil
			})
		})
	}))
	return byKey, bootID
}

// checkSessionFile loads a session file, and saves its content to a new one, which must then have every stored value.
func checkSessionFile(t *testing.T, dir string) {
	t.Helper()
	before, bootID := entries(t, dir)
	again := t.TempDir()
	from, to := openStore(t, dir, bootID), openStore(t, again, bootID)
	sessions, cutoffs := kit.Must(from.Load())(t), kit.Must(from.LoadCutoffs())(t)
	if len(sessions) < 3 || len(cutoffs) == 0 {
		t.Errorf("only %d sessions and %d cutoffs", len(sessions), len(cutoffs))
	}
	kit.Check(t, to.Save(sessions...))
	for _, c := range cutoffs {
		kit.Check(t, to.SaveCutoff(c))
		from.DeleteCutoffSoon(c)
	}
	kit.Check(t, from.Close())
	kit.Check(t, to.Close())
	after, _ := entries(t, again)
	keeps(t, store.FileName, before, after, "last_active", "learned") // these are computed from the clock
	if left, _ := entries(t, dir); len(left) != len(sessions) {
		t.Errorf("%d cutoffs cannot be deleted", len(left)-len(sessions))
	}
}

func TestStoredSessionsEndsAndCutoffs(t *testing.T) {
	kit.Core(t)
	each(t, releases, func(t *testing.T, r release) {
		sample := r.sample(t)
		for _, name := range []string{"single", "authority", "member"} {
			checkSessionFile(t, filepath.Join(sample, name))
		}
	})
}

// The samples' journals are empty, because only a full disk fills them. All releases write an ID and its CRC-32C.
func TestStoredJournal(t *testing.T) {
	each(t, releases, func(t *testing.T, r release) {
		dir, ids := filepath.Join(r.sample(t), "single"), []session.ID{{1, 2, 3}, {4, 5, 6}}
		var slots []byte
		for _, id := range ids {
			sum := crc32.Checksum(id[:], crc32.MakeTable(crc32.Castagnoli))
			slots = binary.BigEndian.AppendUint32(append(slots, id[:]...), sum)
		}
		kit.Check(t, os.WriteFile(filepath.Join(dir, "ended.journal"), slots, 0o600))
		disk := openStore(t, dir, "a later boot")
		defer disk.Close()
		sessions := kit.Must(disk.Load())(t)
		for _, id := range ids {
			if !slices.ContainsFunc(sessions, func(s session.Session) bool { return s.ID == id && s.Ended != nil }) {
				t.Errorf("the end of %v is lost", id)
			}
		}
	})
}

// allLive is a session table in which no session has ended.
type allLive struct{ tokenstore.Sessions }

func (allLive) Identity(session.ID) (session.Identity, bool) { return session.Identity{}, true }

func TestStoredTokens(t *testing.T) {
	each(t, releases, func(t *testing.T, r release) {
		sample := r.sample(t)
		disk := openStore(t, filepath.Join(sample, "authority"), "a later boot")
		defer disk.Close()
		provider, counts := &openid.Provider{}, &counter.Set{}
		defer func() {
			if len(counts.All()) > 0 {
				t.Error(counts)
			}
		}()
		tokens := kit.Must(tokenstore.New(tokenstore.Config{
			Disk: disk, Key: kit.Must(rundir.TokenKey(filepath.Join(sample, "run"), tokenstore.KeySize))(t), Sessions: allLive{},
			Log: slog.New(slog.NewTextHandler(t.Output(), nil)), Counts: counts, People: noPeople{},
			Find: func(r openid.Registration) tokenstore.Provider {
				if r.Provider != "corp" || r.ClientID != fakeprovider.ClientID || r.Issuer == "" {
					t.Errorf("registration: %+v", r)
				}
				return provider
			},
		}))(t)
		kit.Must(tokens.Load())(t)
		ids := tokens.SessionsOf(provider)
		if len(ids) == 0 {
			t.Fatal("no tokens")
		}
		grant, _ := tokens.Take(ids[0])
		kit.Check(t, contains(string(grant.Tokens.Refresh), "refresh-token-"))
		kit.Check(t, contains(string(grant.Tokens.Access), "access-token-"))
		kit.Check(t, contains(string(grant.Tokens.IDToken), "eyJ"))
	})
}

func readJSON(t *testing.T, path ...string) any {
	t.Helper()
	return decode(t, kit.Must(os.ReadFile(filepath.Join(path...)))(t))
}

func asJSON(t *testing.T, value any) any { return decode(t, kit.Must(json.Marshal(value))(t)) }

func TestStoredClusterIdentity(t *testing.T) {
	each(t, sinceSecond, func(t *testing.T, r release) {
		sample := r.sample(t)
		recorded := kit.Must(trail.Verify(filepath.Join(sample, "audit"), nil))(t).Until
		open := func(name string) *pki.Identity {
			return kit.Must(pki.Open(pki.Config{Dir: filepath.Join(sample, name, "cluster"),
				Hosts: func() []string { return nil }, Now: func() time.Time { return recorded }}))(t)
		}
		authority, member := open("authority"), open("member")
		if id := kit.Must(authority.Verify([]*x509.Certificate{kit.Must(member.Certificate())(t).Leaf}))(t); id != member.ID() {
			t.Errorf("the member is %s, want %s", id, member.ID())
		}
		for name, identity := range map[string]*pki.Identity{"authority": authority, "member": member} {
			before := readJSON(t, sample, name, "cluster", "identity.json")
			kit.Check(t, os.Remove(filepath.Join(sample, name, "cluster", "identity.json")))
			kit.Check(t, identity.TakeRootKey(kit.Must(authority.RootKey())(t))) // writes the file with a new certificate
			keeps(t, name, before, readJSON(t, sample, name, "cluster", "identity.json"), "certificate")
			stored := readJSON(t, sample, name, "cluster", "removed.json").([]any)[0].(map[string]any)
			removal, _ := identity.Removal(stored["node"].(string))
			keeps(t, "removal", stored, asJSON(t, removal))
		}
	})
}

func TestStoredAuditTrail(t *testing.T) {
	each(t, sinceSecond, func(t *testing.T, r release) {
		dir := filepath.Join(r.sample(t), "audit")
		var stored []any
		for line := range bytes.Lines(kit.Must(os.ReadFile(filepath.Join(dir, "audit-000000000001.jsonl")))(t)) {
			stored = append(stored, decode(t, line).(map[string]any)["record"])
		}
		records := kit.Must(trail.Follow(dir, 0).Next(api.MaxAuditRecords))(t)
		keeps(t, "records", stored, asJSON(t, records))

		w := kit.Must(trail.Open(trail.Config{Dir: dir, Keep: time.Hour, MaxSize: 1 << 30, GID: os.Getegid()}))(t)
		kit.Check(t, w.Append(false, []byte(`{"action":"policy"}`)))
		kit.Check(t, w.Close())
		if report := kit.Must(trail.Verify(dir, nil))(t); len(stored) < 5 || int(report.Last) != len(stored)+1 {
			t.Errorf("%+v after %d stored records", report, len(stored))
		}
	})
}

func openClient(t *testing.T, home string) *client.Agent {
	return kit.Must(client.Connect(t.Context(), client.Config{Home: home, Agent: kit.Must(client.CurrentAgent(home))(t)}))(t)
}

func TestStoredClientDirectory(t *testing.T) {
	each(t, releases, func(t *testing.T, r release) {
		home := filepath.Join(r.sample(t), "client")
		agent := openClient(t, home)
		kit.Must(agent.Store.LoadKey())(t)
		keeps(t, "agent", readJSON(t, agent.Store.Path("agent.json")),
			asJSON(t, map[string]any{"address": agent.Address, "trust": agent.Trust}))
		keeps(t, "session", readJSON(t, agent.Store.Path("session.json")), asJSON(t, kit.Must(agent.Store.LoadSession())(t)))
	})
}

type noPeople struct{ tokenstore.People }

func (noPeople) AwaitsKey() bool { return false }
