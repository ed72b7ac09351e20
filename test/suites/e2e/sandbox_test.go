// SPDX-License-Identifier: Apache-2.0

//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// publicDir returns a directory that the agent's user can read, but that the sandbox does not know.
func publicDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	kit.Check(t, errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755)))
	return dir
}

// mustFind checks whether rows of curfew doctor are there, and whether they work.
func mustFind(t *testing.T, res harness.Result, want map[string]bool) {
	t.Helper()
	rows := harness.Decode[[]api.Check](t, res)
	for _, row := range rows {
		if want[row.Name] == row.OK {
			delete(want, row.Name)
		}
	}
	if len(want) > 0 {
		t.Fatalf("doctor does not show %v:\n%s", want, res.Stdout)
	}
}

// linkedEtc runs a command with its own /etc, whose files are links into the directory $0, as on SUSE.
const linkedEtc = `umask 022; cd "$0"; mkdir -p etc/ssl names bundle pem; cp /etc/passwd /etc/group etc
touch names/hosts names/resolv.conf bundle/ca-bundle.pem
ln -s "$0"/names/* etc; ln -s "$0/bundle/ca-bundle.pem" etc/ssl; ln -s "$0/pem" etc/ssl/certs
echo 'hosts: files' >etc/nsswitch.conf; mount --bind etc /etc; exec "$@"`

func TestSandboxFollowsLinksOfSystemFiles(t *testing.T) {
	t.Parallel()
	dir := publicDir(t)
	upstream := strings.Replace(startEcho(t).addr, "127.0.0.1", "echo.test", 1)
	a := harness.Start(t, harness.Config{
		Services: fmt.Sprintf("  - {name: echo, upstream: '%s', allow: 'true', opa: {url: 'https://opa.test/v1/data/a/b'}}\n",
			upstream),
		Wrapper: []string{"env", "NO_PROXY=*", "unshare", "--mount", "sh", "-ec", linkedEtc, dir},
	})
	hosts := filepath.Join(dir, "names/hosts")
	err := errors.Join(os.Remove(hosts), os.WriteFile(hosts, []byte("127.0.0.1 echo.test\n"), 0o644), os.Chmod(hosts, 0o644))
	kit.Check(t, err)
	mustFind(t, a.Curfew(t, "doctor", "-o", "json"), map[string]bool{
		"system files": true, "state": true, "audit.dir": true, "upstream of echo": true, "name opa.test": false})
	kit.Check(t, os.Chmod(hosts, 0o600))

	strict := a.Curfew(t, "doctor", "--strict", "-o", "json")
	mustFind(t, strict, map[string]bool{"system files": false})
	if strict.Code != 3 {
		t.Errorf("doctor --strict: %+v", strict)
	}
}

// As with journald, the socket is behind a link. It appears after the agent has started.
func TestSandboxAllowsTheSyslogSocket(t *testing.T) {
	t.Parallel()
	link, path := filepath.Join(publicDir(t), "log"), filepath.Join(publicDir(t), "log")
	kit.Check(t, os.Symlink(path, link))
	r := newRig(t, "audit: {syslog: 'unix://"+link+"'}")
	syslog := kit.Must(net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path}))(t)
	defer syslog.Close()
	kit.Check(t, os.Chmod(path, 0o666))
	mustFind(t, r.Curfew(t, "doctor", "-o", "json"), map[string]bool{"audit.syslog": true})
	r.CreateSession(t, "alice", time.Hour)
	_ = syslog.SetReadDeadline(time.Now().Add(harness.Timeout)) // the read fails, too
	kit.Must(syslog.Read(make([]byte, 4096)))(t)
}

func TestDoctorSaysThatTheAgentHangs(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "control")
	silent := kit.Must(net.Listen("unix", path))(t)
	defer silent.Close()

	res := harness.NewLaptop(t).Curfew(t, "doctor", "--socket", path, "-o", "json")
	mustFind(t, res, map[string]bool{"agent": false})
}
