// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

func TestSSHCertificateGoesWithItsKey(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	tunnel, _ := openTunnel(t, a)
	store := tunnel.agent.Store
	expect := func(when string, stored bool) {
		t.Helper()
		for _, path := range []string{store.SSHCertificatePath("db"), store.SSHKeyPath("db"), store.Path(sshPublicKeyFile)} {
			if _, err := os.Stat(path); (err == nil) != stored {
				t.Errorf("%s: %s: %v", when, path, err)
			}
		}
	}
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			_, err := tunnel.SSHCertificate(t.Context(), "db")
			if got, _ := os.ReadFile(store.SSHCertificatePath("db")); err != nil || string(got) != "certificate for db\n" {
				t.Errorf("stored %q: %v", got, err)
			}
		})
	}
	all.Wait()
	public, _ := os.ReadFile(store.Path(sshPublicKeyFile))
	want, err := exec.Command(peers.Find(t, "ssh-keygen"), "-yf", store.Path(KeyFile)).Output()
	if err != nil || string(public) != string(want) {
		t.Errorf("the public key is %q, want %q: %v", public, want, err)
	}

	same, _ := keyOf(*tunnel.agent.cert)
	other, _ := NewKey()
	for _, key := range []*Key{same, other} {
		if err := store.SaveLogin(key, a.session); err != nil {
			t.Fatal(err)
		}
		expect("after a sign-in", key == same)
	}
	if _, err := tunnel.SSHCertificate(t.Context(), "db"); err == nil {
		t.Error("the old key got a certificate")
	}
	expect("after a late answer", false)

	if tunnel, err = OpenTunnel(t.Context(), tunnel.agent, "db", io.Discard); err == nil {
		_, err = tunnel.SSHCertificate(t.Context(), "db")
	}
	expect("with the new key", true)
	if _, logout := Logout(t.Context(), tunnel.agent, false); err != nil || logout != nil {
		t.Fatal(err, logout)
	}
	expect("after the sign-out", false)
}

func TestSSHCertificateRefusals(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	for _, tc := range []struct {
		accounts         *[]string
		code, host, want string
	}{
		{&[]string{"deploy"}, api.CodeNoAccounts, "db", ErrNoAccounts.Error()},
		{&[]string{"deploy"}, api.CodeForbidden, "db", "refused"},
		{&[]string{"deploy"}, "", "db./../../key", "not a valid service name"},
	} {
		a.offer(api.Service{Name: "db", Protocol: "ssh", Accounts: tc.accounts})
		a.mu.Lock()
		a.noSSH = tc.code
		a.mu.Unlock()
		tunnel, _ := openTunnel(t, a)
		_, err := tunnel.SSHCertificate(t.Context(), tc.host)
		_, missing := os.Stat(tunnel.agent.Store.Path(sshCertificateDir))
		if err == nil || !strings.Contains(err.Error(), tc.want) || !errors.Is(missing, os.ErrNotExist) {
			t.Errorf("%+v: %v; files: %v", tc, err, missing)
		}
	}
}
