// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// Other programs accept the agent with the files that curfew writes. A company's authority can have issued its certificate.
func TestOtherClientsAcceptAnIssuedCertificate(t *testing.T) {
	t.Parallel()
	made := selfsigned.NewIssued(t)
	dir, err := os.MkdirTemp("", "curfew-authority-") // not t.TempDir: the agent's unprivileged process reads the root there
	kit.Check(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	write := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		kit.Check(t, os.WriteFile(path, content, 0o600))
		return path
	}
	root, key := write("root.pem", made.Root), write("key.pem", made.Key)
	kit.Check(t, errors.Join(os.Chmod(dir, 0o755), os.Chmod(root, 0o644)))
	trust := "SSL_CERT_FILE=" + root
	whole, withoutRoot := selfsigned.Chain(made.Leaf, made.Intermediate, made.Root), selfsigned.Chain(made.Leaf, made.Intermediate)
	for _, tc := range []struct {
		name    string
		chain   []byte
		wrapper []string   // of the agent
		users   [][]string // additional environment of each user
	}{
		{"root in the file", whole, nil, [][]string{nil}},
		{"root trusted by hosts", withoutRoot, []string{"/usr/bin/env", trust}, [][]string{nil, {trust}}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			d := newDesk(t, fmt.Sprintf("tls: {certificate: %q, key: %q}", write("chain.pem", tc.chain), key), tc.wrapper...)
			for _, extraEnv := range tc.users {
				u := newUser(t, d.Agent, "alice")
				u.roots, u.Env = root, append(u.Env, extraEnv...)
				u.login(t)
				d.acceptedByAll(t, u)
			}
			_, c := d.CreateSession(t, "alice", time.Hour)
			u := newUser(t, d.Agent, "alice")
			kit.Check(t, os.Symlink(filepath.Dir(c.CA), filepath.Join(u.Home, "copies")))
			d.acceptedByAll(t, u)
		})
	}
}

// A fresh CI runner has never signed in, and only trusts the agent through the system's roots.
func TestAMachineConnectsWithoutAnEarlierSignIn(t *testing.T) {
	t.Parallel()
	made := selfsigned.NewIssued(t)
	chain := kit.TempFile(t, "chain.pem", string(selfsigned.Chain(made.Leaf, made.Intermediate, made.Root)))
	issuer := harness.NewIssuer(t)
	a := harness.Start(t, harness.Config{
		Extra:    fmt.Sprintf("tls: {certificate: %q, key: %q}", chain, kit.TempFile(t, "key.pem", string(made.Key))) + issuer.YAML(),
		Services: fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n", peers.StartEcho(t))})
	trust := "SSL_CERT_FILE=" + kit.TempFile(t, "root.pem", string(made.Root))

	for name, tc := range map[string]struct {
		flags, env []string
		want       string
	}{
		"with --agent":       {[]string{"--agent", a.Gateway}, []string{trust}, "the job ran"},
		"with $CURFEW_AGENT": {nil, []string{trust, "CURFEW_AGENT=" + a.Gateway}, "the job ran"},
		"without the root":   {[]string{"--agent", a.Gateway}, nil, "is not trusted yet"},
	} {
		runner := a.NewLaptop(t)
		runner.Env = tc.env
		args := []string{"connect", "echo", "--token-file", kit.TempFile(t, "token", issuer.Token(t, "backup", nil))}

		r := runner.Curfew(t, slices.Concat(args, tc.flags, []string{"--", "echo", "the job ran"})...)
		if !strings.Contains(r.Stdout+r.Stderr, tc.want) || (r.Code == 0) != (tc.env != nil) {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

// acceptedByAll connects with other programs and the user's files. Each program verifies the agent's certificate and its name.
func (d *desk) acceptedByAll(t *testing.T, u *user) {
	t.Helper()
	peers.Need(t, "/usr/lib/python3/dist-packages/psycopg2")
	host, port, _ := net.SplitHostPort(d.ports["db"])
	dsn := fmt.Sprintf("host=%s port=%s user=postgres sslmode=verify-full sslcert=%s sslkey=%s sslrootcert=%s", host, port, u.file("cert.pem"), u.file("key.pem"), u.file("ca.pem"))
	_, cache, _ := net.SplitHostPort(d.ports["cache"])
	for name, cmd := range map[string]*exec.Cmd{
		"psql":      u.with(t, "psql", "-At", "-c", "select 'PONG'", dsn),
		"redis-cli": d.redis(t, u, "ping"),
		"psycopg2":  u.with(t, "/usr/bin/python3", "-c", psycopg2, dsn),
		"node":      u.with(t, "node", "-e", nodeTLS, cache, u.file("cert.pem"), u.file("key.pem"), u.file("ca.pem")),
	} {
		cmd.Env = append(cmd.Env, "SSL_CERT_FILE=/dev/null") // the programs trust only ca.pem
		var said bytes.Buffer
		cmd.Stdout, cmd.Stderr = &said, &said
		if err := cmd.Run(); err != nil || !strings.Contains(said.String(), "PONG") {
			t.Errorf("%s: %v: %s", name, err, &said)
		}
	}
}

const psycopg2 = `
import psycopg2, sys
c = psycopg2.connect(sys.argv[1]).cursor()
c.execute("select 'PONG'")
print(c.fetchone()[0])`

const nodeTLS = `
const fs = require("fs"), [port, cert, key, ca] = process.argv.slice(1)
const read = (f) => fs.readFileSync(f)
const c = require("tls").connect({ host: "localhost", port, cert: read(cert), key: read(key), ca: read(ca) }, () => c.write("PING\r\n"))
c.on("data", (b) => { console.log(b.toString()); c.end() })`
