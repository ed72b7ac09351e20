// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/session/store"
	"github.com/curfew-proxy/curfew/internal/trust/authority"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// largeOrder is a number of sessions whose kill is stored as a list.
const largeOrder = 520

// recordEnds returns the state of an agent that was killed before it had moved a list of ends into the sessions.
func (r release) recordEnds(t *testing.T) string {
	s := startSite(t, harness.Config{Program: r.program(t)})
	var creating errgroup.Group
	creating.SetLimit(16)
	for i := range largeOrder {
		creating.Go(func() error {
			_, err := s.Control.CreateSession(t.Context(), api.CreateSessionRequest{Subject: fmt.Sprint("job", i),
				Groups: []string{"jobs"}, TTL: api.Seconds(time.Hour), Key: session.Key{1, byte(i), byte(i >> 8)}})
			return err
		})
	}
	kit.Check(t, creating.Wait())

	s.MustCurfew(t, "kill", "--group", "jobs", "--reason", `runner "stolen"`)
	s.Kill(t)
	return s.State()
}

func TestStoredListsOfEnds(t *testing.T) {
	each(t, sinceFourth, func(t *testing.T, r release) {
		dir := filepath.Join(r.sample(t), "ends")
		var list map[string]any
		db := kit.Must(bbolt.Open(filepath.Join(dir, store.FileName), 0, &bbolt.Options{ReadOnly: true}))(t)
		kit.Check(t, db.View(func(tx *bbolt.Tx) error {
			_, entry := tx.Bucket([]byte("end-lists")).Cursor().First()
			list = decode(t, entry[4:]).(map[string]any) // after the checksum
			return nil
		}))
		kit.Check(t, db.Close())

		disk := openStore(t, dir, "a later boot")
		defer disk.Close()
		sessions := kit.Must(disk.Load())(t)
		if len(sessions) != largeOrder {
			t.Errorf("%d sessions, want %d", len(sessions), largeOrder)
		}
		for _, s := range sessions {
			keeps(t, "end", list["end"], asJSON(t, s.Ended))
		}
	})
}

// recordEstate returns a directory with the files of a gateway and its connector, and with the gateway's listings.
func (r release) recordEstate(t *testing.T) string {
	e := startEstate(t, r.program(t), r.program(t))
	host := e.addHost(t, r.program(t))
	d := newDesk(t, r.program(t), e.site)
	d.login(t)

	dir := t.TempDir()
	for name, content := range map[string]string{
		"token":           e.token,
		"signer.pub":      d.signer(t),
		"services.json":   e.MustCurfew(t, "services", "own.", "-o", "json").Stdout,
		"connectors.json": e.MustCurfew(t, "connectors", "-o", "json").Stdout,
	} {
		kit.Check(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}

	host.Stop(t)
	e.Stop(t) // before the connector, because an agent forgets one that has been away for a day
	e.web1.kill(t)
	kit.Must(tool(e.Dir, "cp", "-r", "state", "state.mark", e.authority, dir))(t)
	kit.Check(t, os.CopyFS(filepath.Join(dir, "connector"), os.DirFS(e.web1.dir)))
	return dir
}

// restartWithState gives an agent the state and the mark in a directory.
func restartWithState(t *testing.T, a *harness.Agent, dir string) {
	t.Helper()
	a.Stop(t)
	kit.Check(t, os.RemoveAll(a.State()))
	kit.Check(t, exec.Command("cp", "-r", dir+"/state", dir+"/state.mark", a.Dir).Run())
	kit.Check(t, exec.Command("chown", "-R", "nobody", a.State()).Run())
	a.Run(t)
}

// The other member and the connector are off, so the agent knows them only from its files.
func TestStoredRecordsAndListOfConnectors(t *testing.T) {
	each(t, sinceFourth, func(t *testing.T, r release) {
		sample := filepath.Join(r.sample(t), "estate")
		kit.Check(t, os.Remove(filepath.Join(sample, "state", "cluster", "home.json"))) // the node moves to this host
		a := harness.Start(t, harness.Config{Extra: harness.OwnCluster(t),
			Services: "  - {name: cache, upstream: '127.0.0.1:9', connectors: {env: prod}, allow: 'true'}\n"})
		restartWithState(t, a, sample)

		services := a.MustCurfew(t, "services", "own.", "-o", "json").Stdout
		keeps(t, "services", readJSON(t, sample, "services.json"), decode(t, []byte(services)))

		connectors := readJSON(t, sample, "connectors.json")
		delete(connectors.([]any)[0].(map[string]any), "nodes") // it was connected then
		keeps(t, "connectors", connectors, asJSON(t, kit.Must(a.Control.Connectors(t.Context()))(t)))
	})
}

func TestStoredAuthorityOfAService(t *testing.T) {
	each(t, sinceFourth, func(t *testing.T, r release) {
		sample := filepath.Join(r.sample(t), "estate")
		file := kit.ReadFile(t, sample, "shell.authority")
		opened := kit.Must(authority.Parse([]byte(file)))(t)
		kit.Check(t, contains(file, opened.Certificate()))
		kit.Check(t, contains(opened.SSHKey(), kit.ReadFile(t, sample, "signer.pub")))
	})
}

func TestStoredTokenOfConnectors(t *testing.T) {
	each(t, sinceFourth, func(t *testing.T, r release) {
		sample := filepath.Join(r.sample(t), "estate")
		text := kit.ReadFile(t, sample, "token")
		token := kit.Must(dialout.ParseToken(text))(t)
		kit.Check(t, contains(token.Text(), text))

		lastMoment := time.Unix(token.Grant.Expires, 0)
		node := kit.Must(pki.Open(pki.Config{Dir: filepath.Join(sample, "state", "cluster"),
			Hosts: func() []string { return nil }, Now: func() time.Time { return lastMoment }}))(t)
		kit.Must(kit.Must(dialout.AuthorityOf(node))(t).Redeem(text, lastMoment))(t)
	})
}
