// SPDX-License-Identifier: Apache-2.0

//go:build linux

package certificates

import (
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func TestMain(m *testing.M) { harness.Main(m) }

const host = "127.0.0.1"

// layout writes tls.crt and tls.key in a directory as some tool does.
type layout func(t *testing.T, dir string, made selfsigned.Issued)

func overwrite(t *testing.T, dir string, made selfsigned.Issued) {
	kit.Check(t, os.MkdirAll(dir, 0o700))
	kit.Check(t, os.WriteFile(filepath.Join(dir, "tls.key"), made.Key, 0o600))
	kit.Check(t, os.WriteFile(filepath.Join(dir, "tls.crt"), made.Full(), 0o600))
}

// certbot replaces one link after the other.
func certbot(t *testing.T, dir string, made selfsigned.Issued) {
	version := filepath.Join("archive", rand.Text())
	overwrite(t, filepath.Join(dir, version), made)
	for _, name := range []string{"tls.key", "tls.crt"} {
		kit.Check(t, os.RemoveAll(filepath.Join(dir, name)))
		kit.Check(t, os.Symlink(filepath.Join(version, name), filepath.Join(dir, name)))
	}
}

// kubelet replaces the link ..data, through which the links of the files lead.
func kubelet(t *testing.T, dir string, made selfsigned.Issued) {
	version, data := ".."+rand.Text(), filepath.Join(dir, "..data")
	overwrite(t, filepath.Join(dir, version), made)
	old, err := os.Readlink(data)
	kit.Check(t, os.Symlink(version, data+"_tmp"))
	kit.Check(t, os.Rename(data+"_tmp", data))
	if err == nil {
		kit.Check(t, os.RemoveAll(filepath.Join(dir, old)))
		return
	}
	for _, name := range []string{"tls.key", "tls.crt"} {
		kit.Check(t, os.Symlink(filepath.Join("..data", name), filepath.Join(dir, name)))
	}
}

func pairIn(dir string) string {
	return fmt.Sprintf("{certificate: %s/tls.crt, key: %s/tls.key}", dir, dir)
}

// rig is an agent with the service echo, and a certificate in dir.
type rig struct {
	*harness.Agent
	t      *testing.T
	ca     *selfsigned.Issuer
	dir    string
	write  layout
	first  selfsigned.Issued
	config harness.Config
}

func start(t *testing.T, write layout, extra string) *rig {
	r := &rig{t: t, ca: selfsigned.NewIssuer(t), dir: t.TempDir(), write: write}
	r.first = r.renew()
	r.config = harness.Config{Extra: "tls: " + pairIn(r.dir) + "\n" + extra,
		Services: fmt.Sprintf("  - {name: echo, upstream: %s, allow: 'true'}\n", peers.StartEcho(t))}
	r.Agent = harness.Start(t, r.config)
	return r
}

func (r *rig) renew() selfsigned.Issued {
	made := r.ca.For(r.t, host)
	r.write(r.t, r.dir, made)
	return made
}

func (r *rig) dial(config *tls.Config) (*tls.Conn, error) {
	return tls.DialWithDialer(&net.Dialer{Timeout: harness.Timeout}, "tcp", r.Gateway, config)
}

// shows returns nil if the agent answers a server name with this certificate.
func (r *rig) shows(name string, want selfsigned.Issued, alpn ...string) error {
	conn, err := r.dial(&tls.Config{ServerName: name, NextProtos: alpn, InsecureSkipVerify: true}) // compared below
	if err != nil {
		return err
	}
	defer conn.Close()
	if !conn.ConnectionState().PeerCertificates[0].Equal(selfsigned.Parse(r.t, want.Leaf)[0]) {
		return fmt.Errorf("server name %q gets another certificate", name)
	}
	return nil
}

func (r *rig) await(name string, want selfsigned.Issued) {
	r.t.Helper()
	harness.Eventually(r.t, "the renewed certificate", func() error { return r.shows(name, want) })
}

// awaitOutput waits until the output of a command has a text, or no longer has it.
func (r *rig) awaitOutput(command, text string, has bool) {
	r.t.Helper()
	harness.Eventually(r.t, fmt.Sprintf("%q in curfew %s to be %t", text, command, has), func() error {
		if out := r.Curfew(r.t, command).Stdout; strings.Contains(out, text) != has {
			return errors.New(out)
		}
		return nil
	})
}

// hold opens a connection to echo. The function that it returns checks that the connection still works.
func (r *rig) hold() (check func()) {
	_, files := r.CreateSession(r.t, "alice", time.Hour)
	config := files.TLS(r.t, "echo", "curfew")
	config.VerifyConnection = nil // it knows no intermediates
	conn := kit.Must(r.dial(config))(r.t)
	r.t.Cleanup(func() { conn.Close() })
	check = func() {
		r.t.Helper()
		probe.MustWork(r.t, conn)
	}
	check()
	return check
}
