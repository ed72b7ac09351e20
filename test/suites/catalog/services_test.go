// SPDX-License-Identifier: Apache-2.0

//go:build linux

package catalog

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/kit/chromium"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

func TestServicesAndOrdersKnowTheirNodes(t *testing.T) {
	t.Parallel()
	services := service("ssh", peers.StartEcho(t), `local: true, allow: 'node.name in identity.groups'`) + echo(t)
	a := first(t, services)
	b := join(t, a.Agent, services, "")
	_, alice := a.CreateSession(t, "alice", time.Hour, "--group", a.Name)
	_, bob := a.CreateSession(t, "bob", time.Hour, "--group", b.Name)
	_, carol := a.CreateSession(t, "carol", time.Hour)

	ofAlice := mustTunnel(t, a.Agent, alice, "ssh."+a.Name)
	ofBob := []net.Conn{mustTunnel(t, b.Agent, bob, "ssh."+b.Name), mustTunnel(t, a.Agent, bob, "echo")}
	ofCarol := mustTunnel(t, b.Agent, carol, "echo")
	if _, err := tunnel(t, a.Agent, alice, "ssh."+b.Name); !probe.IsEnd(t, err) {
		t.Error("a node serves a tunnel that is meant for another one")
	}
	if _, err := tunnel(t, b.Agent, alice, "ssh"); !probe.IsEnd(t, err) {
		t.Error("the rule about node.name lets alice in at the wrong node")
	}

	for _, c := range []struct{ command, want, not string }{
		{"services ssh " + b.Name, "ssh." + b.Name, a.Name},
		{"connections --node " + strings.ToUpper(b.Name), "carol", "alice"},
		{"connections --service ssh." + b.Name, "bob", "carol"},
		{"audit --action connection --node " + b.Name, "carol", "alice"},
		{"audit --service ssh." + a.Name, "alice", "bob"},
		{"audit --node nowhere", "there is no node", "alice"},
		{"kill --node nowhere", "there is no node", "alice"},
		{"kill --service ssh." + a.Name + " --node " + b.Name, "refers to a different host", "alice"},
		{"kill --lock --reason x --subject alice --node " + b.Name, "no other selector", "alice"},
		{"kill --subject alice --node " + b.Name, "no live session", "destroyed"},
	} {
		args := strings.Fields(c.command)
		shows(t, a.Agent, c.want, args...)
		if out := a.Curfew(t, args...).Stdout; strings.Contains(out, c.not) {
			t.Errorf("%s shows %s:\n%s", c.command, c.not, out)
		}
	}

	a.MustCurfew(t, "kill", "--service", "ssh."+b.Name, "--wait", harness.Timeout.String())
	if !probe.IsCut(t, ofBob[0]) || !probe.IsCut(t, ofBob[1]) || probe.Echo(ofCarol) != nil {
		t.Error("the kill of a node's service must end all of bob, and nothing else")
	}
	a.MustCurfew(t, "kill", "--node", b.Name, "--wait", harness.Timeout.String())
	if !probe.IsCut(t, ofCarol) || probe.Echo(ofAlice) != nil {
		t.Error("the kill of a node must end carol, and nobody else")
	}
}

func TestApplicationOnAHostWithoutAProvider(t *testing.T) {
	t.Parallel()
	page := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<html><p>the wiki")
	}))
	t.Cleanup(page.Close)
	d := sso.Deploy(t, echo(t), "", clusterYAML(t)+"admins: [{allow: 'true', roles: [view]}]\n")
	services := sso.WebService("wiki", page.Listener.Addr().String(), ", local: true") +
		service("secret", "127.0.0.1:1", "allow: 'false'")
	for i := range 10 {
		services += service(fmt.Sprint("db", i), "127.0.0.1:1", "protocol: postgres, local: true, allow: 'true'")
	}
	host := join(t, d.Agent, services, "")
	roots := d.Agent.Roots(t)
	tab := sso.LaunchChromium(t, chromium.SPKI(t, d.Agent.Gateway, roots)+","+chromium.SPKI(t, host.Gateway, roots))
	wiki := "https://" + strings.Replace(host.Gateway, "127.0.0.1", "wiki.curfew.test", 1) + "/"
	home := "https://" + d.Agent.Gateway + "/"

	tab.Visit(t, wiki)
	tab.PassProvider(t, d, "alice")
	tab.Await(t, "document.body.innerText", "the wiki")
	if kill, r := d.Agent.KillJSON(t, "--dry-run", "--service", "wiki"); len(kill.Sessions) != 1 {
		t.Errorf("a kill of the application misses its user: %+v", r)
	}

	tab.Size(t, 390, 800)
	tab.Visit(t, home)
	tab.Await(t, "document.title + document.readyState", "Your services · Curfewcomplete")
	tab.Shows(t, "ul", "echo", "db9."+host.Name)
	tab.Holds(t, `!document.body.innerText.includes("secret")`)
	tab.Screenshot(t, "home-cluster-phone", "light")
	tab.Visit(t, home+"?q=WIKI+"+host.Name)
	tab.Await(t, `document.querySelector("li > a").href + document.body.innerText.includes("db9")`, wiki+"false")

	tab.Visit(t, home+"admin/#services")
	tab.Await(t, `document.getElementById("services-shown").textContent`, "13 of 13")
	tab.Screenshot(t, "services-phone", "light")
	tab.Size(t, 1280, 800)
	tab.Screenshot(t, "services", "light")
	tab.Do(t, chromedp.SendKeys("#services-filter", "db3. postgres"))
	tab.Await(t, `document.getElementById("services-shown").textContent`, "1 of 13")

	// An extension visits the applications that the browser has used, but not on a host that is off.
	host.Stop(t)
	shows(t, d.Agent, "left", "nodes")
	tab.Visit(t, home+".curfew/sign-in?to=/")
	tab.PassProvider(t, d, "alice")
	tab.Await(t, `document.querySelector("h1").innerText`, "Your services")
}
