// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// killConnection ends the only connection of a node.
func killConnection(t *testing.T, node *harness.Agent, reason string) {
	t.Helper()
	var open []api.ConnectionInfo
	count := func() int {
		var err error
		open, err = node.Control.Connections(t.Context(), control.ConnectionFilter{})
		kit.Check(t, err)
		return len(open)
	}

	kit.Eventually(t, "one connection", func() bool { return count() == 1 })
	node.MustCurfew(t, "kill", "--connection", fmt.Sprint(open[0].ID), "--reason", reason)
	kit.Eventually(t, "no connection", func() bool { return count() == 0 })
}

// newSiteWithHost returns a gateway, and another member with some services.
func newSiteWithHost(t *testing.T, services string) (gateway, host *harness.Agent) {
	gateway = newSite(t, service("spare", peers.StartEcho(t)), harness.OwnCluster(t))
	token := strings.TrimSpace(gateway.MustCurfew(t, "cluster", "token").Stdout)
	host = harness.Start(t, harness.Config{Gateway: harness.SiteAddress(t), Services: services,
		Extra: harness.OwnCluster(t) + harness.SlowHandshakes, Args: []string{"--join", token}})

	kit.Eventually(t, "the host's services", func() bool {
		return strings.Contains(gateway.MustCurfew(t, "services").Stdout, host.Name)
	})
	return gateway, host
}

func TestUsersLearnWhyAConnectionHasEnded(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	server := peers.OpenSSH(t)
	app := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	t.Cleanup(app.Close)
	gateway, host := newSiteWithHost(t, service("box", server.Addr, "protocol: ssh")+service("echo", peers.StartEcho(t))+
		service("brief", server.Addr, "protocol: ssh", "absolute_timeout: 1s")+
		service("wiki", app.Listener.Addr().String(), "protocol: http", "host: wiki.test"))
	l := newLaptop(t, gateway, nil)
	l.addSSHConfig()
	up, ports := l.startUp()
	const killed = "an administrator closed this connection: "

	ssh := l.start(l.ssh(server, "box", "while echo tick; do sleep 1; done"))
	harness.WaitText(t, "tick", ssh.Output)
	killConnection(t, host, "a shell")
	harness.WaitText(t, killed+"a shell", ssh.Output)

	// The tunnel of a web application gets only a reset.
	l.start(l.command("curl", "-s", "--noproxy", "*", "http://"+ports["wiki"]))
	killConnection(t, host, "a request")
	harness.WaitText(t, killed+"a request", up.Output)

	// Behind a load balancer, the question can arrive at another node.
	tunnel := kit.Must(tls.Dial("tcp", host.Gateway, l.tlsConfig("echo", "curfew")))(t)
	defer tunnel.Close()
	killConnection(t, host, "elsewhere")
	asker := http.Client{Transport: &http.Transport{TLSClientConfig: l.tlsConfig(""), DisableKeepAlives: true}}
	question, _ := json.Marshal(api.TunnelEndRequest{Tunnel: session.TunnelIDOf(tunnel.ConnectionState()), AllNodes: true})
	answer, err := asker.Post("https://"+gateway.Gateway+api.PathTunnelEnd, "application/json", bytes.NewReader(question))
	kit.Check(t, err)
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); !strings.Contains(string(text), killed+"elsewhere") {
		t.Errorf("another node answers: %s", text)
	}

	l.expect(l.ssh(server, "-N", "brief"), 255, "the connection to brief reached its time limit")

	probe.MustWork(t, l.open(ports["echo"]))
	host.MustCurfew(t, "upgrade")
	killConnection(t, host, "in an old process")
	harness.WaitText(t, killed+"in an old process", up.Output)
}

func TestAClosedServiceKeepsItsPortAndSaysWhenItOpens(t *testing.T) {
	t.Parallel()
	server := peers.OpenSSH(t)
	off := harness.SiteAddress(t)
	const rule = `now >= timestamp("2999-06-15T12:00:00Z")`
	const closed = " is closed until Sat 2999-06-15"
	services := service("box", server.Addr, "protocol: ssh") + service("db", off, "protocol: postgres") +
		service("cache", off, "protocol: redis") + service("shop", off, "protocol: mysql") +
		service("wiki", off, "protocol: http", "host: wiki.test")
	gateway, host := newSiteWithHost(t, strings.ReplaceAll(services, "true", rule)+
		strings.Replace(service("secret", off), "true", rule+` && "dba" in identity.groups`, 1))
	l := newLaptop(t, gateway, nil)
	l.addSSHConfig()
	ports := l.up()

	l.expect(l.ssh(server, "box", "true"), 255, "box"+closed)
	l.expect(l.ssh(server, "ssh://"+ports["box"], "true"), 255, "box"+closed)
	l.expect(l.command("psql", "postgres://alice@"+ports["db"]), 2, "db"+closed)
	l.expect(l.command("redis-cli", "-e", "-u", "redis://"+ports["cache"], "ping"), 1, "cache"+closed)
	_, shop, _ := strings.Cut(ports["shop"], ":")
	l.expect(l.command("mariadb", "-h", "127.0.0.1", "-P", shop), 1, "shop"+closed)
	l.expect(l.command("curl", "--noproxy", "*", "http://"+ports["wiki"]), 0, "this application"+closed)
	l.expect(l.command("curl", "--noproxy", "*", "-H", "Accept: text/html", "http://"+ports["wiki"]), 0, "<h1>Closed<")
	l.expect(l.curfew("connect", "db", "--", "true"), 1, "db"+closed)
	l.expect(l.curfew("status", "--search", "postgres"), 0, "db"+closed)
	l.expect(l.curfew("connect", "secret", "--", "true"), 1, `service "secret" doesn't exist`)

	var status struct {
		Services []api.Service
		Closed   []api.Service `json:"closed_services"`
	}
	l.decode(&status, "status")
	if len(status.Services) != 1 || len(status.Closed) != 5 || ports["secret"] != "" {
		t.Errorf("the status is %+v, and the ports are %v", status, ports)
	}

	config := kit.Must(os.ReadFile(host.ConfigPath()))(t)
	kit.Check(t, os.WriteFile(host.ConfigPath(), bytes.ReplaceAll(config, []byte("2999-06"), []byte("1999-06")), 0o600))
	host.MustCurfew(t, "reload")
	l.expect(l.ssh(server, "ssh://"+ports["box"], "echo good morning"), 0, "good morning")
}

// These programs succeed although the agent refuses or cuts them in the words of their protocol.
func TestRefusedCommandExitsWithFour(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			_, _ = io.WriteString(w, "our page on curfew login\n")
			return
		}

		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()

		_, _ = io.WriteString(conn, "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.WriteString(conn, "\x81\x07\nready\n") // a text frame
		_, _ = io.Copy(io.Discard, conn)
	}))
	t.Cleanup(app.Close)
	site := newSite(t, service("cache", peers.StartEcho(t), "protocol: redis")+
		service("wiki", app.Listener.Addr().String(), "protocol: http", "host: wiki.test"), "")
	l := newLaptop(t, site, nil)
	const curl = `curl -s --noproxy "*" http://{host}:{port}`

	var commands []*exec.Cmd
	var keyboards []io.Closer
	for _, row := range [][2]string{
		{"wiki", curl + "; echo ready; read line; true"},
		{"wiki", "echo ready; read line; " + curl + "; true"},
		{"wiki", "echo ready; read line; " + curl + " --head; true"},
		{"wiki", `printf 'GET / HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n' |
			curl -sN telnet://{host}:{port}; true`},
		{"cache", `echo ready; read line; echo PING | curl -s telnet://{host}:{port}; true`},
	} {
		cmd := l.curfew("connect", row[0], "--", "sh", "-c", row[1])
		keyboard := kit.Must(cmd.StdinPipe())(t)
		output := kit.Must(cmd.StdoutPipe())(t)
		kit.Check(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Process.Kill() })

		for lines := bufio.NewScanner(output); lines.Text() != "ready"; {
			if !lines.Scan() {
				t.Fatalf("%v has ended", cmd)
			}
		}
		commands = append(commands, cmd)
		keyboards = append(keyboards, keyboard)
	}

	site.MustCurfew(t, "kill", "--subject", "alice")
	for i, want := range []int{0, 4, 4, 4, 4} {
		kit.Check(t, keyboards[i].Close())
		if code := exitCode(commands[i]); code != want {
			t.Errorf("%v has ended with %d, want %d", commands[i], code, want)
		}
	}
}

func TestRefusedCommandGoesOnAfterASignIn(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "the page\n")
	}))
	t.Cleanup(app.Close)
	site := newSite(t, service("wiki", app.Listener.Addr().String(), "protocol: http", "host: wiki.test"), "")
	l := newLaptop(t, site, nil)

	cmd := l.curfew("connect", "wiki", "--", "sh", "-c",
		`echo ready; while read line; do curl -sS --noproxy "*" http://{host}:{port}; done`)
	keyboard, err := cmd.StdinPipe()
	kit.Check(t, err)
	job := l.start(cmd)
	harness.WaitText(t, "ready", job.Output)

	site.MustCurfew(t, "kill", "--subject", "alice")
	_, err = io.WriteString(keyboard, "\n")
	kit.Check(t, err)
	harness.WaitText(t, "connection to wiki: your session has ended", job.Output)

	l.login(site)
	_, err = io.WriteString(keyboard, "\n")
	kit.Check(t, err)
	harness.WaitText(t, "the page", job.Output)
}
