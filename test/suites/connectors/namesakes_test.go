// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// ownService returns a line of the configuration, for a service of the member itself.
func ownService(name, upstream string, more ...string) string {
	return strings.Replace(service(name, upstream, more...), "connectors: {}", "local: true", 1)
}

// bothWays returns two pairs of namesakes. In NAME-own only the member's own service has the keys, and in NAME-far only
// that of the connectors.
func bothWays(name, upstream, keys string) string {
	return ownService(name+"-own", upstream, keys) + service(name+"-own", upstream) +
		ownService(name+"-far", upstream) + service(name+"-far", upstream, keys)
}

func TestNamesakesShareNoSettings(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"result": false}`)
	}))
	defer engine.Close()

	m := newSite(t, bothWays("rule", up, "allow: false")+
		bothWays("opa", up, "opa: {url: '"+engine.URL+"/v1/data/a', timeout: 10s}")+
		bothWays("count", up, "max_connections: 1")+
		bothWays("idle", up, "idle_timeout: 1s")+
		bothWays("age", up, "absolute_timeout: 1s"))
	m.connect("a", allowing(up))

	for suffix, hosts := range map[string][2]string{"-own.": {m.Name, "a"}, "-far.": {"a", m.Name}} {
		limited := suffix + hosts[0]
		free := suffix + hosts[1]

		lasting := []net.Conn{m.open("count" + free), m.open("idle" + free), m.open("age" + free)}
		m.open("count" + limited)
		for _, name := range []string{"rule", "opa", "count"} {
			kit.Check(t, m.try(name+free))
			if !m.refuses(name + limited) {
				t.Errorf("%s admits alice", name+limited)
			}
		}

		// An echo would race with the limits. The trail shows that these connections were admitted.
		brief := map[string]net.Conn{}
		for _, name := range []string{"idle" + limited, "age" + limited} {
			conn := kit.Must(m.dial(m.alice, name))(t)
			brief[name] = conn
		}
		for name, conn := range brief {
			probe.MustEnd(t, conn)
			m.WaitOutput(t, "alice", "audit", "--action", "close", "--service", name)
		}

		for _, conn := range lasting {
			probe.MustWork(t, conn)
		}

		for name, want := range map[string]bool{"rule" + free: true, "rule" + limited: false} {
			if r := m.Curfew(t, "explain", name, "--subject", "alice"); (r.Code == 0) != want {
				t.Errorf("explain %s: %+v", name, r)
			}
		}
	}
}

func TestOrdersAndReloadsTellNamesakesApart(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	both := ownService("ssh", up) + service("ssh", up)
	m := newSite(t, both)
	m.connect("a", allowing(up))
	own := "ssh." + m.Name

	_, bob := m.CreateSession(t, "bob", time.Hour)
	bobs, err := m.dial(bob, own)
	kit.Check(t, err)
	probe.MustWork(t, bobs)
	far := m.open("ssh.a")

	m.WaitOutput(t, "ssh.a", "audit", "--service", "ssh", "--node", m.Name)
	for _, command := range []string{"connections", "audit"} {
		m.WaitOutput(t, "bob", command, "--service", own)
		if out := m.MustCurfew(t, command, "--service", own).Stdout; strings.Contains(out, "alice") {
			t.Errorf("%s of %s has a connector's:\n%s", command, own, out)
		}
	}
	_, err = m.Control.Kill(t.Context(), api.KillRequest{Service: own})
	kit.Check(t, err)
	if !probe.IsCut(t, bobs) || probe.Echo(far) != nil {
		t.Fatalf("a kill of %s must end only bob's session", own)
	}

	reload := func(services string) {
		m.config.Services = services
		m.Configure(t, m.config)
		m.Reload(t)
	}
	near := m.open(own)
	reload(service("ssh", up))
	if !probe.IsCut(t, near) || !m.refuses(own) || probe.Echo(far) != nil {
		t.Error("without the member's own service, only the connector's must go on")
	}

	reload(both)
	near = m.open(own)
	reload(ownService("ssh", up))
	if !probe.IsCut(t, far) || !m.refuses("ssh.a") || probe.Echo(near) != nil {
		t.Error("without the service of connectors, only the member's own must go on")
	}
}

// A client without a tunnel, such as psql, must not land on the member's own server if its connector is gone.
func TestServerNamesChooseAmongNamesakes(t *testing.T) {
	t.Parallel()
	greeter := func(text string) string {
		return peers.StartServer(t, func(c net.Conn) {
			fmt.Fprint(c, text)
			_, _ = io.Copy(io.Discard, c) // until the client closes
		})
	}
	far := greeter("far")
	m := newSite(t, ownService("db", greeter("own"))+service("db", far))
	m.connect("a", allowing(far))

	for name, want := range map[string]string{
		"db": "own", "db." + m.Name: "own", "db." + m.Name + ".Example.test": "own", "db." + harness.SiteIP(t): "own",
		"db.a": "far", "db.a.Example.test": "far",
		"db.b": "", "db.b.example.test": "",
	} {
		var got []byte
		conn, err := tls.Dial("tcp", m.Gateway, m.alice.TLS(t, name))
		if err == nil {
			kit.Check(t, conn.SetDeadline(time.Now().Add(harness.Timeout)))
			fmt.Fprint(conn, "?\r\n\r\n")
			got, err = io.ReadAll(io.LimitReader(conn, 3))
			conn.Close()
		}
		if probe.StateOf(err) == probe.Hangs {
			t.Errorf("%s hangs: %v", name, err)
		}
		if strings.TrimPrefix(string(got), "HTT") != want { // an unknown name gets the gateway's pages at most
			t.Errorf("%s leads to %q, want %q", name, got, want)
		}
	}
}

// sshCertificate returns the certificate that alice gets for a service.
func (m *member) sshCertificate(service string) *ssh.Certificate {
	m.t.Helper()
	transport := &http.Transport{TLSClientConfig: m.alice.TLS(m.t, harness.SiteIP(m.t)), DisableKeepAlives: true}
	resp, err := (&http.Client{Transport: transport}).Post("https://"+m.Gateway+api.PathSSHCertificate,
		"application/json", strings.NewReader(`{"service": "`+service+`"}`))
	kit.Check(m.t, err)
	defer resp.Body.Close()

	var answer api.SSHCertificate
	kit.Check(m.t, json.NewDecoder(resp.Body).Decode(&answer))
	key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(answer.Certificate))
	if err != nil {
		m.t.Fatalf("%s: %s: %v", service, resp.Status, err)
	}
	return key.(*ssh.Certificate)
}

func TestNamesakesHaveTheirOwnAccounts(t *testing.T) {
	t.Parallel()
	keys := map[string]string{}
	for _, account := range []string{"near", "far"} {
		file := filepath.Join(t.TempDir(), "authority")
		kit.Check(t, exec.Command(harness.Binary(t), "authority", "create", file).Run())
		keys[account] = "protocol: ssh, gateway_addresses: [127.0.0.1/32], authority_file: " + file +
			", accounts: [{name: " + account + ", allow: 'true'}]"
	}
	up := peers.StartEcho(t)
	m := newSite(t, "  - {name: ssh, local: true, allow: true, upstream: '"+up+"', "+keys["near"]+"}\n"+
		service("ssh", up, "allow: true", keys["far"]))
	m.connect("a", allowing(up))

	for name, principal := range map[string]string{"ssh": "near", "ssh." + m.Name: "near", "ssh.a": "far@a"} {
		certificate := m.sshCertificate(name)
		if got := strings.Join(certificate.ValidPrincipals, ","); got != principal {
			t.Errorf("the certificate for %s opens %q, want %q", name, got, principal)
		}

		shown := m.MustCurfew(t, "authority", "show", name, "--config", m.ConfigPath()).Stdout
		if !strings.Contains(shown, base64.StdEncoding.EncodeToString(certificate.SignatureKey.Marshal())) {
			t.Errorf("authority show %s lacks the key that signs for it:\n%s", name, shown)
		}
	}
}
