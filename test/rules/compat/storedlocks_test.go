// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"encoding/binary"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/curfew-proxy/curfew/internal/session/store"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// startProvisioned starts an agent that has a SCIM client.
func startProvisioned(t *testing.T, program string) *harness.Agent {
	return harness.Start(t, harness.Config{Program: program, Extra: scimYAML(t, harness.NewIssuer(t)),
		Services: "  - {name: db, upstream: '127.0.0.1:9', allow: 'true'}\n"})
}

func provision(t *testing.T, a *harness.Agent, method, path, body string) []byte {
	t.Helper()
	status, answer := a.Do(t, harness.Request{Method: method, Path: "/scim/v2/hr/" + path, Token: scimSecret,
		ContentType: "application/scim+json", Body: body})
	if status != http.StatusOK && status != http.StatusCreated {
		t.Fatalf("%s %s: %d %s", method, path, status, answer)
	}
	return []byte(answer)
}

// listings returns what an agent says about its locks and provisioned users, by file name.
func listings(t *testing.T, a *harness.Agent) map[string][]byte {
	return map[string][]byte{"locks.json": []byte(a.MustCurfew(t, "locks", "-o", "json").Stdout),
		"users.json": provision(t, a, "GET", "Users", ""), "groups.json": provision(t, a, "GET", "Groups", "")}
}

// recordLocks returns a directory with the state and the mark of an agent that has locks and provisioned users, and
// with its listings.
func (r release) recordLocks(t *testing.T) string {
	a, dir := startProvisioned(t, r.program(t)), t.TempDir()
	a.LockInAdvance(t, "--subject", subject, "--reason", `password "leaked"`)
	a.LockInAdvance(t, "--group", "DB admins", "--reason", "audit")
	a.LockInAdvance(t, "--subject", "forgiven", "--reason", "by mistake")
	a.MustCurfew(t, "unlock", "--subject", "forgiven", "--reason", "by mistake")
	provision(t, a, "POST", "Users", `{"userName":"left","externalId":"7","active":false}`)
	stays := decode(t, provision(t, a, "POST", "Users", `{"userName":"stays","active":true}`)).(map[string]any)
	provision(t, a, "POST", "Groups", `{"displayName":"staff","members":[{"value":"`+stays["id"].(string)+`"}]}`)
	for name, content := range listings(t, a) {
		kit.Check(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	a.Stop(t)
	kit.Must(tool(a.Dir, "cp", "-r", "state", "state.mark", dir))(t)
	return dir
}

func TestStoredLocksAndProvisionedUsers(t *testing.T) {
	each(t, sinceThird, func(t *testing.T, r release) {
		sample, a := filepath.Join(r.sample(t), "locks"), startProvisioned(t, harness.Binary(t))
		a.Stop(t)
		kit.Check(t, os.RemoveAll(a.State()))
		kit.Check(t, exec.Command("cp", "-r", sample+"/state", sample+"/state.mark", a.Dir).Run())
		kit.Check(t, exec.Command("chown", "-R", "nobody", a.State()).Run())
		a.Run(t)
		for name, content := range listings(t, a) {
			keeps(t, name, readJSON(t, sample, name), decode(t, content), "location", "$ref") // they have the port
		}
		locked := map[string]bool{subject: true, "forgiven": false}
		for user, want := range locked {
			create := a.Curfew(t, "sessions", "create", "--subject", user, "--out", t.TempDir())
			if got := contains(create.Stderr, "a lock applies") == nil; got != want {
				t.Errorf("a session for %s: %+v", user, create)
			}
		}
	})
}

// The mark shows whether a session file is older than the last end.
func TestStoredMark(t *testing.T) {
	each(t, sinceThird, func(t *testing.T, r release) {
		sample := r.sample(t)
		for dir, want := range map[string]bool{filepath.Join(sample, "locks", "state"): false, t.TempDir(): true} {
			mark := kit.Must(os.OpenFile(filepath.Join(sample, "locks", "state.mark"), os.O_RDWR, 0))(t)
			kit.Check(t, os.Chmod(dir, 0o700))
			disk := kit.Must(store.Open(store.Config{Dir: dir, BootID: "a later boot", Clock: lateClock{}, Mark: mark, OnError: func(error) {}}))(t)
			if disk.Restored() != want {
				t.Errorf("%s counts as restored: %v, want %v", dir, disk.Restored(), want)
			}
			kit.Check(t, disk.Close())
			kit.Check(t, mark.Close())
		}
	})
}

// Only a full disk fills the journal of cutoffs. Each entry has a length, and then a cutoff as in the session file.
func TestStoredJournalOfCutoffs(t *testing.T) {
	each(t, sinceThird, func(t *testing.T, r release) {
		state, empty := filepath.Join(r.sample(t), "locks", "state"), t.TempDir()
		db := kit.Must(bbolt.Open(filepath.Join(state, store.FileName), 0, &bbolt.Options{ReadOnly: true}))(t)
		var journal []byte
		kit.Check(t, db.View(func(tx *bbolt.Tx) error {
			return tx.Bucket([]byte("cutoffs")).ForEach(func(_, entry []byte) error {
				journal = slices.Concat(journal, binary.BigEndian.AppendUint32(nil, uint32(len(entry))), entry)
				return nil
			})
		}))
		kit.Check(t, db.Close())
		kit.Check(t, os.WriteFile(filepath.Join(empty, "cutoffs.journal"), journal, 0o600))
		want, bootID := entries(t, state)
		disk := openStore(t, empty, bootID)
		if got := kit.Must(disk.LoadCutoffs())(t); len(got) != len(want) || len(got) < 4 {
			t.Errorf("%d cutoffs, want %d", len(got), len(want))
		}
		kit.Check(t, disk.Close())
	})
}
