// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// addNamed adds a host whose services say their host's number: a replica "any", and a local one "own".
func (f *fleet) addNamed(t *testing.T, extra string) *harness.Node {
	number := len(f.Nodes)
	return f.add(t, extra, func() string {
		upstream := peers.StartServer(t, func(c net.Conn) { fmt.Fprint(c, "host ", number) })
		replica := strings.Replace(local("any", "tcp", upstream), "local: true", "replica_group: all", 1)
		return local("own", "tcp", upstream) + replica
	})
}

// reaches waits until a connection reaches a host. On a busy machine, a slow handshake can lose against the next one.
func (f *fleet) reaches(t *testing.T, host string, args ...string) {
	t.Helper()
	sso.WaitForText(t, host, func() harness.Result {
		return f.says(t, "host ", append([]string{"connect", "--stdio"}, args...)...)
	})
}

func TestClientPassesNodesThatCannotServe(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2)
	gateway, host := f.addNamed(t, ""), f.addNamed(t, "")
	f.signIn(t, gateway, nil)
	f.reaches(t, "host 0", "any")
	f.reaches(t, "host 1", "any", "--agent", host.Gateway)
	f.says(t, "host 1", "connect", "--stdio", "any."+host.Name)
	f.says(t, "host 1", "connect", "--stdio", "OWN."+strings.ToUpper(host.Name))
	f.says(t, "host 1", "connect", "--stdio", "own", "--agent", host.Gateway)
	f.says(t, "available services: own.", "connect", "--stdio", "own.nowhere")
	if r := f.says(t, "own."+host.Name, "status", "--search", "OWN "+host.Name); strings.Contains(r.Stdout, gateway.Name) {
		t.Errorf("the search lists other services: %s", r.Stdout)
	}

	kit.Must(gateway.Control.Drain(t.Context(), api.DrainRequest{}))(t)
	tcp := kit.Must(f.dial(gateway.Gateway))(t)
	defer tcp.Close()
	kit.Check(t, tcp.SetDeadline(time.Now().Add(harness.Timeout)))
	choosy := tls.Client(tcp, f.alice.Credentials(t).TLS(t, "any", tunnelhello.ByService, api.ALPNIfReady))
	if !probe.IsEnd(t, choosy.Handshake()) {
		t.Error("a node that drains takes a client that has a choice")
	}
	f.reaches(t, "host 1", "any")
	f.says(t, "host 0", "connect", "--stdio", "own."+gateway.Name)
	if r := f.alice.SignIn(t, "extend", "--no-browser"); r.Code != 0 {
		t.Errorf("extend at the only node with a provider: %+v", r)
	}

	f.signInSeparately(t, host)
	f.says(t, "host 0", "connect", "--stdio", "own."+gateway.Name, "--agent", host.Gateway)

	gateway.Stop(t)
	f.says(t, "host 1", "connect", "--stdio", "any")
	f.says(t, "no response from", "connect", "--stdio", "own") // and not the other host
	f.says(t, "signed out", "logout")
	if live, err := host.Control.Sessions(t.Context(), "", false); err != nil || len(live) > 0 {
		t.Errorf("sessions after the logout: %v, %v", live, err)
	}
}

// ownCertificate returns a tls section for the first host, and its certificate.
func (f *fleet) ownCertificate(t *testing.T) (section string, cert []byte) {
	own := selfsigned.Certificate(t, f.Net.Addr(0))
	key := kit.Must(x509.MarshalPKCS8PrivateKey(own.PrivateKey))(t)
	cert = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: own.Certificate[0]})
	return fmt.Sprintf("tls: {certificate: %s, key: %s}", sso.SecretFile(t, string(cert)),
		sso.SecretFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))), cert
}

func TestOneFingerprintForNodesWithDifferentCertificates(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2)
	section, cert := f.ownCertificate(t)
	gateway, host := f.addNamed(t, section), f.addNamed(t, "")
	for _, at := range f.Nodes { // the host has no provider
		f.signIn(t, at, cert)
		f.says(t, "host 0", "connect", "--stdio", "own", "--agent", gateway.Gateway)
		f.says(t, "host 1", "connect", "--stdio", "own", "--agent", host.Gateway)
		f.alice.MustLogin(t)
		f.says(t, "host 1", "connect", "--stdio", "own."+host.Name)
	}
}

func TestCatalogCannotClaimAnotherAgent(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2)
	f.signIn(t, f.addNamed(t, ""), nil)
	other := harness.Start(t, harness.Config{Host: f.Net.Hosts[1], Gateway: f.Net.Addr(1) + ":8443",
		Services: local("any", "tcp", "127.0.0.1:1")})
	status := kit.Must(other.Control.Status(t.Context()))(t)
	path := filepath.Join(filepath.Dir(f.alice.Credentials(t).CA), "cluster.json")
	stored, err := os.ReadFile(path)
	claim := fmt.Sprintf(`"nodes": [{"name": "x", "address": %q, "fingerprint": %q},`, other.Gateway, status.Fingerprint)
	kit.Check(t, errors.Join(err, os.WriteFile(path, bytes.Replace(stored, []byte(`"nodes": [`), []byte(claim), 1), 0o600)))
	f.says(t, "you haven't signed in", "connect", "--stdio", "any", "--agent", other.Gateway)
}

// signInSeparately adds a directory and a session for one node, as an earlier release does.
func (f *fleet) signInSeparately(t *testing.T, host *harness.Node) {
	earlier := sso.NewUser(t, host.Agent, "alice")
	earlier.Host = f.alice.Host
	earlier.Visit = f.alice.Visit
	earlier.MustLogin(t)
	dir := filepath.Dir(earlier.Credentials(t).CA)
	kit.Check(t, os.Remove(filepath.Join(dir, "cluster.json")))
	kit.Check(t, os.Rename(dir, filepath.Join(f.alice.Home, "curfew", filepath.Base(dir))))
}

func TestLogoutEndsTheSeparateSessionOfAHostThatIsOff(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2)
	gateway, host := f.addNamed(t, ""), f.addNamed(t, "")
	f.signIn(t, gateway, nil)
	f.signInSeparately(t, host)
	host.Stop(t)
	f.says(t, "also signed out", "logout")
	if live, err := gateway.Control.Sessions(t.Context(), "", false); err != nil || len(live) > 0 {
		t.Errorf("sessions after the logout: %v, %v", live, err)
	}
}

// With certificates of their own, nodes have no root in common. Only the catalog then says that the host is a member.
func TestLogoutFailsForASeparateSessionThatItCannotEnd(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	section, cert := f.ownCertificate(t)
	gateway, host := f.addNamed(t, section), f.addNamed(t, "")
	f.addNamed(t, "") // so the host is passed over
	f.signIn(t, gateway, cert)
	f.signInSeparately(t, host)
	host.Stop(t)
	if r := f.says(t, "you may still have a session", "logout"); r.Code != 3 {
		t.Errorf("%+v", r)
	}
}

// An earlier release has signed in at both nodes, and has stored no catalog.
func TestLogoutAsTheFirstCommandEndsASeparateSession(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2)
	section, cert := f.ownCertificate(t)
	gateway, host := f.addNamed(t, section), f.addNamed(t, "")
	f.signIn(t, gateway, cert)
	kit.Check(t, os.Remove(filepath.Join(filepath.Dir(f.alice.Credentials(t).CA), "cluster.json")))
	f.signInSeparately(t, host)
	if r := f.says(t, "also signed out", "logout"); r.Code != 0 {
		t.Errorf("%+v", r)
	}
	if live, err := host.Control.Sessions(t.Context(), "", false); err != nil || len(live) > 0 {
		t.Errorf("sessions after the logout: %v, %v", live, err)
	}
}
