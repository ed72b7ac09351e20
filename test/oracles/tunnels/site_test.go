// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/demo/demoprovider"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func TestMain(m *testing.M) { harness.Main(m) }

// service returns a line for the configuration. More has further keys, in the style of "a: b".
func service(name, upstream string, more ...string) string {
	return fmt.Sprintf("  - {name: %s, upstream: %q, %s}\n", name, upstream,
		strings.Join(append(more, "allow: 'true'"), ", "))
}

// newSite starts an agent, and a provider at which alice signs in.
func newSite(t testing.TB, services, extra string) *harness.Agent {
	return newNamedSite(t, harness.SiteIP(t), services, extra)
}

// newNamedSite is newSite with a host for the agent's URL.
func newNamedSite(t testing.TB, host, services, extra string) *harness.Agent {
	gateway, secret := harness.SiteAddress(t), filepath.Join(t.TempDir(), "secret")
	url := "https://" + strings.Replace(gateway, harness.SiteIP(t), host, 1)
	kit.WriteFile(t, secret, "demo")
	p, err := demoprovider.Listen(demoprovider.Config{ClientID: "curfew", ClientSecret: "demo",
		RedirectURL: url + "/callback/sso", Users: []demoprovider.User{{Name: "alice"}}})
	kit.Check(t, err)
	go func() { _ = p.Run(t.Context()) }() // until the end of the test
	extra += fmt.Sprintf("\nbind_address: {enabled: true}\n"+harness.SlowHandshakes+
		"providers: [{name: sso, issuer: %q, client_id: curfew, client_secret_file: %q}]", p.Issuer(), secret)
	return harness.Start(t, harness.Config{Gateway: gateway, URL: url, Services: services, Extra: extra})
}

// laptop is a computer of alice with a session of its own.
type laptop struct {
	*harness.Laptop
	t       testing.TB
	site    *harness.Agent
	line    *netfault.Line // nil: her programs run at the site
	session api.Session
}

func newLaptop(t testing.TB, site *harness.Agent, line *netfault.Line) *laptop {
	l := newSignedOutLaptop(t, site)
	l.login(site) // the provider is on the site's loopback
	l.moveTo(line)
	return l
}

func newSignedOutLaptop(t testing.TB, site *harness.Agent) *laptop {
	l := &laptop{Laptop: site.NewLaptop(t), t: t, site: site}
	l.Env = []string{"BROWSER=" + harness.Demo(t) + " browser", "SHELL=/bin/sh"}
	return l
}

// moveTo puts the laptop at the far end of a line, or at the site if that is nil.
func (l *laptop) moveTo(line *netfault.Line) {
	l.line = line
	l.Host = nil
	if line != nil {
		l.Host = line.Far
	}
}

func (l *laptop) login(site *harness.Agent) {
	l.decode(&l.session, "login", site.Gateway, "--accept-new")
}

// decode runs a command of curfew, and decodes its JSON.
func (l *laptop) decode(into any, args ...string) {
	l.t.Helper()
	r := l.run(l.curfew(append(args, "-o", "json")...))
	if err := json.Unmarshal([]byte(r.Stdout), into); err != nil || r.Code != 0 {
		l.t.Fatalf("curfew %v: %v: %+v", args, err, r)
	}
}

// do calls f in the laptop's network.
func (l *laptop) do(f func() error) error {
	if l.line == nil {
		return f()
	}
	return l.line.Far.Do(f)
}

// command returns a command with alice's environment.
func (l *laptop) command(name string, args ...string) *exec.Cmd {
	return l.Exec(l.t, name, args...)
}

func (l *laptop) curfew(args ...string) *exec.Cmd { return l.Command(l.t, args...) }

// run runs a command to its end. One that hangs fails the test.
func (l *laptop) run(cmd *exec.Cmd) harness.Result {
	l.t.Helper()
	return l.Run(l.t, cmd)
}

// exitCode waits for a command. One that hangs is killed, and has the code -1.
func exitCode(cmd *exec.Cmd) int {
	defer time.AfterFunc(kit.Patience, func() { _ = cmd.Process.Kill() }).Stop()
	_ = cmd.Wait() // the state has the result
	return cmd.ProcessState.ExitCode()
}

// start starts a command that runs until the end of the test.
func (l *laptop) start(cmd *exec.Cmd) *peers.Process { return l.Background(l.t, cmd) }

// up starts curfew up, and returns the address of each service.
func (l *laptop) up() map[string]string {
	_, ports := l.startUp()
	return ports
}

// startUp is up, and also returns the process.
func (l *laptop) startUp() (*peers.Process, map[string]string) {
	p := l.start(l.curfew("up", "--foreground"))
	kit.Eventually(l.t, "curfew up runs", func() bool { return strings.Contains(p.Output(), "ADDRESS") })
	ports := map[string]string{}
	kit.Eventually(l.t, "curfew up has ports", func() bool {
		for _, m := range portInLog.FindAllStringSubmatch(p.Output(), -1) {
			ports[m[1]] = m[2]
		}
		return len(ports) > 0
	})
	return p, ports
}

var portInLog = regexp.MustCompile(`(\S+) is at (\S+)\n`)

func (l *laptop) dial(address string) (conn *net.TCPConn, err error) {
	err = l.do(func() error {
		c, err := (&net.Dialer{KeepAlive: -1, Timeout: kit.Patience}).Dial("tcp", address)
		conn, _ = c.(*net.TCPConn)
		return err
	})
	return conn, err
}

// open returns a connection that lasts until the end of the test.
func (l *laptop) open(address string) *net.TCPConn {
	conn := kit.Must(l.dial(address))(l.t)
	l.t.Cleanup(func() { conn.Close() })
	return conn
}

// tlsConfig has the key of the laptop's session.
func (l *laptop) tlsConfig(service string, alpn ...string) *tls.Config {
	return l.Credentials(l.t).TLS(l.t, service, alpn...)
}

// upstreamTLS returns the configuration of a server, and the key of a service that trusts it.
func upstreamTLS(t testing.TB) (config *tls.Config, key string) {
	authority := selfsigned.NewAuthority(t)
	authority.Issue(t, "upstream")
	pair := kit.Must(tls.LoadX509KeyPair(authority.File("upstream.pem"), authority.File("upstream.key")))(t)
	return &tls.Config{Certificates: []tls.Certificate{pair}},
		fmt.Sprintf("upstream_tls: {ca: %q, server_name: upstream}", authority.File("ca.pem"))
}
