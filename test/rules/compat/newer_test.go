// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// snapshot returns the mode and the hash of each file at or below a path.
func snapshot(t *testing.T, root string) map[string]string {
	files := map[string]string{}
	kit.Check(t, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		kit.Check(t, err)
		content, _ := os.ReadFile(path) // a directory has none
		files[path] = fmt.Sprintf("%v %x", info.Mode(), sha256.Sum256(content))
		return nil
	}))
	return files
}

// refuses runs commands that must fail with a message, and must not change what is at path.
func (d *desk) refuses(t *testing.T, path, message string, commands ...[]string) {
	t.Helper()
	before := snapshot(t, path)
	for _, args := range commands {
		code := 1
		if args[0] == "kill" {
			code = 3 // something may be left
		}
		kit.Check(t, contains(d.run(t, code, args...).Stderr, message))
		if after := snapshot(t, path); !maps.Equal(before, after) {
			t.Fatalf("%v has changed files from\n%v to\n%v", args, before, after)
		}
	}
}

func TestNewerFormatsAreRefusedUntouched(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	s := startSite(t, harness.Config{})
	d := s.use(t)
	s.Stop(t)
	agent, run, audit := []string{"agent", "--config", s.ConfigPath()}, s.RunDir(), s.Dir+"/audit"
	for file, commands := range map[string][][]string{
		s.State() + "/state.version":           {agent},
		s.State() + "/cluster/cluster.version": {agent},
		audit + "/audit.version":               {agent, {"audit", "verify", "--dir", audit}},
		run + "/run.version":                   {agent, {"kill", "--local", "--all", "--run", run, "--instance", s.Name}},
		d.home() + "/client.version": {
			{"login", s.Gateway, "--forget", "--accept-new"}, {"status"}, {"logout"}, {"up"}, {"connect", "echo"}, {"extend"},
		},
	} {
		t.Run(filepath.Base(file), func(t *testing.T) {
			defer os.WriteFile(file, kit.Must(os.ReadFile(file))(t), 0)
			kit.Check(t, os.WriteFile(file, []byte("99\n"), 0))
			d.refuses(t, filepath.Dir(file), "it was written by a newer Curfew", commands...)
			kit.Check(t, os.WriteFile(file, []byte("two\n"), 0))
			d.refuses(t, file, file+" has no version number", commands[0])
		})
	}
	db := kit.Must(bbolt.Open(s.State()+"/sessions.db", 0, nil))(t)
	kit.Check(t, db.Update(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte("meta")).Put([]byte("format"), []byte("curfew-sessions-99"))
	}))
	kit.Check(t, db.Close())
	d.refuses(t, s.State(), "use the version that wrote it", agent)
}

func TestNewerAPIIsRefused(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	s := startSite(t, harness.Config{})
	for _, path := range []string{"/v2/session", "/admin/v2/sessions"} {
		status, body := s.Do(t, harness.Request{Method: "GET", Path: path})
		if err := contains(body, "API version 2"); err != nil || status != http.StatusNotFound {
			t.Errorf("%s: %d, %v", path, status, err)
		}
	}
}

func TestNewerJoinTokenIsRefused(t *testing.T) {
	kit.Long(t)
	_, err := pki.ParseToken("curfew-join-2.e30")
	kit.Check(t, contains(fmt.Sprint(err), "from a newer Curfew (token version 2)"))
}

func TestNewerMessagesOfUpAreRefused(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	d := newDesk(t, harness.Binary(t), startSite(t, harness.Config{}))
	d.login(t)
	d.localPort(t, "up", "--foreground")
	socket := filepath.Join(d.home(), "up.sock")
	conn := kit.Must(net.Dial("unix", socket))(t)
	defer conn.Close()
	kit.Must(fmt.Fprintln(conn, "describe-2"))(t)
	kit.Check(t, contains(string(kit.Must(io.ReadAll(conn))(t)), "too old to support this request"))

	kit.Check(t, os.Remove(socket))
	peers.Serve(t, kit.Must(net.Listen("unix", socket))(t), func(c net.Conn) {
		fmt.Fscanln(c, new(string))
		fmt.Fprintln(c, `{"version": 2, "services": []}`)
	})
	kit.Check(t, contains(d.run(t, 1, "up").Stderr, "message version 2"))
}
