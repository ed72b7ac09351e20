// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package fleet tests one session on a laptop, for a cluster with an agent on every host.
package fleet

import (
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

func TestMain(m *testing.M) { harness.Main(m) }

// fleet has hosts on one switch, where the laptop is. Only the first host has a provider.
type fleet struct {
	harness.Cluster
	alice   *sso.User
	browser *oidc.Browser

	provider  string   // further keys of the provider
	redirects []string // further redirect URLs at the provider
	issuer    string
}

func newFleet(t testing.TB, hosts int) *fleet {
	t.Helper()
	kit.SkipIfShort(t, "needs root, for agents")
	return &fleet{Net: harness.NewNetwork(t, hosts)}
}

// add starts the agent of the next host. Services runs on that host, and returns their YAML.
func (f *fleet) add(t testing.TB, extra string, services func() string) *harness.Node {
	t.Helper()
	i := len(f.Nodes)
	host, addr := f.Net.Hosts[i], f.Net.Addr(i)
	c := harness.Config{Host: host, Gateway: addr + ":8443", Extra: "cluster: {listen: '" + addr + ":7946'}\n" + extra}
	kit.Check(t, host.Do(func() error {
		c.Services = services()
		return nil
	}))
	if i == 0 {
		options := sso.ProviderOptions(c.Gateway)
		options.On = host.Do
		options.Port = peers.FreePort(t) // curfew login never gets this port, so dial can tell the two apart
		client := options.Clients[0]
		client["redirect_uris"] = append(client["redirect_uris"].([]string), f.redirects...)
		f.issuer = oidc.Start(t, options).Issuer
		c.Extra = sso.ProviderYAML(t, f.issuer, f.provider, c.Extra)
	} else {
		c.Args = []string{"--join", f.Token(t)}
	}
	n := &harness.Node{Agent: harness.Start(t, c), Host: host, Addr: addr}
	f.Nodes = append(f.Nodes, n)
	return n
}

// settle waits until each node lists the services of all others.
func (f *fleet) settle(t testing.TB) {
	t.Helper()
	f.WaitJoined(t, f.Nodes...)
	for _, n := range f.Nodes {
		harness.Eventually(t, "the whole catalog", func() error {
			list, err := n.Control.Services(t.Context())
			text := fmt.Sprint(list)
			for _, other := range f.Nodes {
				if !strings.Contains(text, other.Name) {
					return fmt.Errorf("%s lacks %s: %v", n.Name, other.Name, err)
				}
			}
			return nil
		})
	}
}

// signIn signs alice in at a node, with a browser that she keeps. It trusts her ca.pem, and more certificates in PEM.
func (f *fleet) signIn(t testing.TB, at *harness.Node, more []byte) {
	t.Helper()
	f.settle(t)
	f.alice = sso.NewUser(t, at.Agent, "alice")
	f.alice.Host = f.Net.Switch
	roots := x509.NewCertPool()
	f.browser = oidc.NewBrowser("alice", roots)
	f.browser.On(f.dial)
	f.alice.Visit = func(t testing.TB, link string) {
		ca, _ := os.ReadFile(f.alice.Credentials(t).CA)
		roots.AppendCertsFromPEM(append(ca, more...))
		if page, err := f.browser.Walk(t.Context(), link, nil); err != nil || page.Status != http.StatusOK {
			t.Fatalf("browser: %v, %+v", err, page)
		}
	}
	f.alice.MustLogin(t)
}

// wikiHost is the host to which wiki.curfew.test resolves.
const wikiHost = 3

func (f *fleet) dial(to string) (net.Conn, error) {
	if strings.HasPrefix(to, "127.") { // the provider, or else the listener of curfew login
		if conn, err := f.Net.Switch.Dial("", to, harness.Timeout); err == nil {
			return conn, nil
		}
		return f.Net.Hosts[0].Dial("", to, harness.Timeout)
	}
	return f.Net.Switch.Dial("", strings.Replace(to, "wiki.curfew.test", f.Net.Addr(wikiHost), 1), harness.Timeout)
}

// start starts a program on the laptop. Its input stays open.
func (f *fleet) start(t testing.TB, program string, args ...string) *peers.Process {
	t.Helper()

	cmd := f.alice.Command(t, args...)
	if program != "curfew" {
		cmd = f.alice.Exec(t, peers.Find(t, program), args...)
	}

	kit.Must(cmd.StdinPipe())(t)
	return f.alice.Background(t, cmd)
}

func prints(t testing.TB, p *peers.Process, want string) *peers.Process {
	t.Helper()
	kit.Eventually(t, want, func() bool { return strings.Contains(p.Output(), want) })
	return p
}

func exited(p *peers.Process) bool {
	select {
	case <-p.Exited():
		return true
	default:
		return false
	}
}

// says runs a command of alice, which must print a text.
func (f *fleet) says(t testing.TB, want string, args ...string) harness.Result {
	t.Helper()
	r := f.alice.Curfew(t, args...)
	if !strings.Contains(r.Stdout+r.Stderr, want) {
		t.Fatalf("curfew %v does not say %q: %+v", args, want, r)
	}
	return r
}

func local(name, protocol, upstream string) string {
	return fmt.Sprintf("  - {name: %s, protocol: %s, upstream: %q, local: true, allow: 'true'}\n", name, protocol, upstream)
}
