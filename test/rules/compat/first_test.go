// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestStateAtTheOldDefaultPlace(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	varLib := t.TempDir()
	kit.Check(t, os.Chmod(varLib, 0o755))
	s := startSite(t, harness.Config{Program: first.program(t), DefaultState: true,
		Wrapper: []string{"unshare", "--mount", "sh", "-c", `mount --bind "$0" /var/lib && exec "$@"`, varLib}})
	d, killed := s.use(t, first)
	s.Stop(t)
	old := filepath.Join(varLib, "curfew")
	kit.Check(t, exec.Command("chown", "-R", "0:0", old).Run()) // as systemd does
	for range 2 {
		kit.Check(t, os.Chmod(old, 0o700)) // as the unit of that release does
		restart(t, s.Agent, harness.Binary(t))
		s.Connect(t, d.Credentials(t), "echo").Close()
		if _, err := s.TryConnect(t, killed, "echo"); !probe.IsEnd(t, err) {
			t.Error("a killed session is back")
		}
		s.Stop(t)
	}
	if left := kit.Must(os.ReadDir(old))(t); len(left) != 3 {
		t.Errorf("%v, want only audit, state and state.mark", left)
	}
}

// A release has replaced the first certificate, and left its files. Users know the new one by now.
func TestFirstCertificateDoesNotComeBack(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	s := startSite(t, harness.Config{Program: first.program(t)})
	restart(t, s.Agent, releases[1].program(t))
	_, files := s.CreateSession(t, subject, time.Hour)
	restart(t, s.Agent, harness.Binary(t))
	s.Connect(t, files, "echo")
}

// The stored sample needs no git history.
func TestFirstCertificateStaysUntilItIsDeleted(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	s := startSite(t, harness.Config{URL: "https://renamed.localhost:8443"})
	s.Stop(t)
	kit.Check(t, os.RemoveAll(s.State()))
	kit.Check(t, os.Rename(filepath.Join(first.sample(t), "single"), s.State()))
	kit.Check(t, exec.Command("chown", "-R", "nobody", s.State()).Run())
	s.Run(t)
	_, files := s.CreateSession(t, subject, time.Hour)
	files.CA = filepath.Join(s.State(), "agent-cert.pem")
	s.Connect(t, files, "echo")
	kit.Check(t, contains(fmt.Sprint(kit.Must(s.Control.Status(t.Context()))(t).Problems), "not valid for renamed.localhost"))

	kit.Check(t, os.Remove(filepath.Join(s.State(), "agent-key.pem")))
	restart(t, s.Agent, s.Program)
	if _, err := s.TryConnect(t, files, "echo"); !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Errorf("the gateway has the old certificate: %v", err)
	}
	_, files = s.CreateSession(t, subject, time.Hour)
	s.Connect(t, files, "echo")
}
