// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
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
	s := first.prepareSample(t, harness.Config{DefaultState: true,
		Wrapper: []string{"unshare", "--mount", "sh", "-c", `mount --bind "$0" /var/lib && exec "$@"`, varLib}})
	old := filepath.Join(varLib, "curfew")
	replaceDir(t, old, filepath.Join(s.sample, "authority"))
	kit.Check(t, exec.Command("chown", "-R", "0:0", old).Run()) // as systemd does
	for range 2 {
		kit.Check(t, os.Chmod(old, 0o700)) // as the unit of that release does
		restart(t, s.Agent, harness.Binary(t))
		s.Connect(t, s.desk.Credentials(t), "echo").Close()
		if _, err := s.TryConnect(t, s.killed, "echo"); !probe.IsEnd(t, err) {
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
	state, left := filepath.Join(releases[1].sample(t), "single"), filepath.Join(first.sample(t), "single")
	for _, name := range []string{"agent-cert.pem", "agent-key.pem"} {
		kit.Check(t, os.Rename(filepath.Join(left, name), filepath.Join(state, name)))
	}
	var identity struct{ Root []byte }
	kit.Check(t, json.Unmarshal([]byte(kit.ReadFile(t, state, "cluster", "identity.json")), &identity))

	s := startSite(t, harness.Config{})
	replaceState(t, s.Agent, state)
	s.runRenewed(t)
	_, files := s.CreateSession(t, subject, time.Hour)
	kit.WriteFile(t, files.CA, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: identity.Root})))
	s.Connect(t, files, "echo")
}

func TestFirstCertificateStaysUntilItIsDeleted(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	s := startSite(t, harness.Config{URL: "https://renamed.localhost:8443"})
	replaceState(t, s.Agent, filepath.Join(first.sample(t), "single"))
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
