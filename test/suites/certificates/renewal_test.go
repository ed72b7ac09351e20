// SPDX-License-Identifier: Apache-2.0

//go:build linux

package certificates

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func TestRenewalNeedsNoReload(t *testing.T) {
	for name, write := range map[string]layout{"overwrite": overwrite, "certbot": certbot, "kubelet": kubelet} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t, write, "")
			stillWorks := r.hold()
			r.await("", r.renew())
			stillWorks()
			r.awaitOutput("audit", "certificate renewed", true)
			if !strings.Contains(r.Log(), "certificate renewed") {
				t.Errorf("the log does not have the renewal:\n%s", r.Log())
			}
		})
	}
}

func TestHalfARenewalChangesNothing(t *testing.T) {
	t.Parallel()
	r := start(t, overwrite, "")
	next := r.ca.For(t, host)
	kit.Check(t, os.WriteFile(filepath.Join(r.dir, "tls.key"), next.Key, 0o600))
	r.awaitOutput("status", "the old certificate is still in use", true)
	kit.Check(t, r.shows("", r.first))
	overwrite(t, r.dir, next)
	r.await("", next)
	r.awaitOutput("status", "the old certificate is still in use", false)
}

func TestRenewalLeavesTheConfigurationAlone(t *testing.T) {
	t.Parallel()
	r := start(t, certbot, "")
	stillWorks := r.hold()
	r.config.Services = strings.Replace(r.config.Services, "'true'", "'false'", 1)
	r.Configure(t, r.config)
	r.await("", r.renew())
	kit.Check(t, os.WriteFile(r.ConfigPath(), []byte("services: [{"), 0o600))
	r.await("", r.renew())
	stillWorks()
	r.hold()
}

func TestRenewalFollowsAReload(t *testing.T) {
	t.Parallel()
	r := start(t, overwrite, "")
	r.await("", r.renew())
	r.dir = t.TempDir()
	moved := r.renew()
	r.config.Extra = "tls: " + pairIn(r.dir)
	r.Configure(t, r.config)
	r.MustCurfew(t, "reload", "--run", filepath.Join(r.Dir, "run"))
	kit.Check(t, r.shows("", moved))
	r.await("", r.renew())
}

// crash ends the proxy process, and waits for the next one. That cannot get its certificate from the files.
func (r *rig) crash() {
	kit.Check(r.t, os.Remove(filepath.Join(r.dir, "tls.key")))
	pid := r.ProxyPID(r.t) // waits until old processes have ended
	harness.Signal(r.t, pid, syscall.SIGKILL)
	harness.Eventually(r.t, "another proxy process", func() error {
		if r.ProxyPID(r.t) == pid {
			return errors.New("it is the same")
		}
		return nil
	})
	r.WaitReady(r.t)
}

// settle waits until the privileged process has the answer to the last renewal. It carries out one thing at a time, so
// a reload that it refuses comes after that.
func (r *rig) settle() {
	kit.Check(r.t, os.WriteFile(r.ConfigPath(), []byte("{"), 0o600))
	r.Curfew(r.t, "reload", "--run", filepath.Join(r.Dir, "run"))
	r.Configure(r.t, r.config)
}

func TestRenewalOutlastsACrash(t *testing.T) {
	t.Parallel()
	r := start(t, overwrite, "")
	next := r.renew()
	r.await("", next)
	r.settle()
	r.crash()
	kit.Check(t, r.shows("", next))
	r.await("", r.renew())
}

func TestRenewalsGoOnAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	r := start(t, overwrite, "")
	before := r.renew()
	r.await("", before)
	r.MustCurfew(t, "upgrade", "--run", filepath.Join(r.Dir, "run"))
	r.crash()
	kit.Check(t, r.shows("", before))
	after := r.renew()
	r.await("", after)
	r.settle()
	r.crash()
	kit.Check(t, r.shows("", after))
}

func TestClientsKnowTheAgentAfterARenewal(t *testing.T) {
	t.Parallel()
	r := start(t, certbot, "")
	status, err := r.Control.Status(t.Context())
	kit.Check(t, err)
	r.awaitOutput("status", api.FingerprintOf(selfsigned.Parse(t, r.first.Root)...).String(), true)
	addr, err := client.ParseAddress(r.Gateway)
	kit.Check(t, err)
	ask := func(home string, given *api.Fingerprint) {
		t.Helper()
		a, err := client.Connect(t.Context(), client.Config{Home: home, Agent: addr, Fingerprint: given})
		kit.Check(t, err)
		_, err = a.Info(t.Context())
		kit.Check(t, err)
	}
	alice := t.TempDir()
	ask(alice, &status.Fingerprint)
	r.await("", r.renew())
	ask(alice, nil)
	ask(t.TempDir(), status.AuthorityFingerprint)
}

func TestSeveralCertificates(t *testing.T) {
	t.Parallel()
	public, dir := selfsigned.NewIssuer(t), t.TempDir()
	apps := public.For(t, "*.apps.test", "echo")
	kubelet(t, dir, apps)
	r := start(t, overwrite, "certificates: ["+pairIn(dir)+"]")
	kit.Check(t, r.shows("wiki.apps.test", apps))
	kit.Check(t, r.shows("", r.first))
	kit.Check(t, r.shows("echo", r.first, tunnelhello.ByService))
	_, files := r.CreateSession(t, "alice", harness.Timeout)
	bundle, err := os.ReadFile(files.CA)
	if err != nil || string(bundle) != string(selfsigned.Chain(r.first.Intermediate, r.first.Root)) {
		t.Errorf("ca.pem has other authorities than the gateway's: %v\n%s", err, bundle)
	}

	kit.Check(t, os.Remove(filepath.Join(r.dir, "tls.key"))) // one broken pair does not hold up the others
	apps = public.For(t, "*.apps.test")
	kubelet(t, dir, apps)
	r.await("wiki.apps.test", apps)
	kit.Check(t, r.shows("", r.first))
}
