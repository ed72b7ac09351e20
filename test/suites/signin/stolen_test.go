// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os/exec"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/chromium"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

const (
	frankSubject = "00u1a2b3c4"
	frankAddress = "frank.fox@example.com" // the provider writes it with capitals
)

// office is three nodes on loopback, where Chromium reaches them, and a real provider.
type office struct {
	harness.Cluster
	provider *oidc.Provider
	gossip   []int // the port of each node
}

func newOffice(t *testing.T) *office {
	t.Helper()
	o := &office{}
	var gateways, callbacks []string
	for range 3 {
		gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
		gateways, callbacks = append(gateways, gateway), append(callbacks, "https://"+gateway+"/callback/corp")
		o.gossip = append(o.gossip, peers.FreePort(t))
	}
	o.provider = oidc.Start(t, oidc.Options{Clients: []oidc.Client{oidc.WebClient("curfew", "s3cret", callbacks...).WithDevice()},
		Users: map[string]oidc.Claims{frankSubject: {"name": "Frank Fox", "preferred_username": "ffox",
			"email": "Frank.Fox@example.com"}}})

	// The thief's best case: a node that is cut off keeps serving. By default, it would stop after ten seconds.
	services := fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true', partition: available}\n", peers.StartEcho(t)) +
		fmt.Sprintf("  - {name: notes, protocol: http, host: notes.curfew.test, upstream: %q, allow: 'true'}\n",
			sso.StartNotes(t).Addr)
	for i, gateway := range gateways {
		c := harness.Config{Gateway: gateway, Services: services, Extra: sso.ProviderYAML(t, o.provider.Issuer, ", device: true",
			fmt.Sprintf("cluster: {listen: '127.0.0.1:%d'}\nadmins: [{allow: 'true', roles: [view]}]\n", o.gossip[i]))}
		if i > 0 {
			c.Args = []string{"--join", o.Token(t)}
		}
		o.Nodes = append(o.Nodes, &harness.Node{Agent: harness.Start(t, c)})
	}
	o.WaitJoined(t, o.Nodes...)
	return o
}

// cutOff drops the packets between a node and the others, until heal is called.
func (o *office) cutOff(t *testing.T, node int) (heal func()) {
	t.Helper()
	nft := func(rules string) {
		if out, err := exec.Command("/usr/sbin/nft", fmt.Sprintf(rules, o.gossip[node])).CombinedOutput(); err != nil {
			t.Fatalf("nft: %v: %s", err, out)
		}
	}
	nft("add table ip cut%d; add chain ip cut%[1]d in { type filter hook input priority 0; }; " +
		"add rule ip cut%[1]d in udp dport %[1]d drop; add rule ip cut%[1]d in udp sport %[1]d drop")
	return func() {
		nft("delete table ip cut%d")
		o.WaitJoined(t, o.Nodes...)
	}
}

func (o *office) restartAll(t *testing.T) {
	t.Helper()
	o.RestartAll(t)
	o.WaitJoined(t, o.Nodes...)
}

// laptop has a Chromium that keeps its cookies, and the command line.
type laptop struct {
	*sso.Tab

	knows     bool // the person at the laptop knows the password
	passwords int  // entered so far
}

func (o *office) newLaptop(t *testing.T) *laptop {
	t.Helper()
	var keys []string
	for _, n := range o.Nodes {
		keys = append(keys, chromium.SPKI(t, n.Gateway, n.Roots(t)))
	}
	return &laptop{Tab: sso.LaunchChromium(t, strings.Join(keys, ",")), knows: true}
}

// nextStep clicks through one page, and returns what it was. It marks the page, so that it does not act twice.
const nextStep = `(() => {
	if (document.readyState !== "complete" || window.left) return "loading";
	if (location.pathname === "/.curfew/enter" && !document.querySelector(".bad")) return "going on";
	const go = (element, name) => { window.left = true; element.click(); return name; };
	const login = document.querySelector("input[name=login]"), submit = document.querySelector("form button[type=submit]");
	if (login && !%t) return "page: asks for the password";
	if (login) {
		login.value = %q;
		document.querySelector("input[name=password]").value = "any";
		return go(submit, "password");
	}
	if (location.pathname.startsWith("/interaction/")) return go(submit, "consent");
	if (document.title.startsWith("Your session has ended")) return go(document.querySelector("a[href*=sign-in]"), "again");
	return "page: " + document.body.innerText;
})()`

// visit opens a link, goes on as far as the person at the laptop can, and returns the text of the last page.
func (l *laptop) visit(t testing.TB, link string) (text string) {
	t.Helper()
	l.Do(t, chromedp.Navigate(link))
	harness.Eventually(t, "the last page after "+link, func() error {
		step, err := sso.Run(l.Tab, chromedp.Evaluate[string](fmt.Sprintf(nextStep, l.knows, frankSubject)))
		if step == "password" {
			l.passwords++
		}
		var last bool
		if text, last = strings.CutPrefix(step, "page: "); !last {
			return errors.Join(errors.New(step), err)
		}
		return nil
	})
	return text
}

// tamper repeats the last request to the provider without the parameters that ask for the password.
func (l *laptop) tamper(t testing.TB) string {
	t.Helper()
	var link *url.URL
	for _, event := range l.Recorded() {
		if e, ok := event.(*network.EventRequestWillBeSent); ok && strings.Contains(e.Request.URL, "prompt=login") {
			link, _ = url.Parse(e.Request.URL)
		}
	}
	q := link.Query()
	q.Del("prompt")
	q.Set("max_age", "86400")
	link.RawQuery = q.Encode()
	return l.visit(t, link.String())
}

// login runs curfew login at a node. A thief who is asked for the password tampers with the request.
func (l *laptop) login(t *testing.T, n *harness.Node) (*sso.User, harness.Result) {
	t.Helper()
	u := sso.NewUser(t, n.Agent, "")
	u.Visit = func(t testing.TB, link string) {
		if l.visit(t, link) == "asks for the password" {
			l.tamper(t)
		}
	}
	return u, u.LoginOnceReached(t)
}

// ways are the ways in at a node. Each returns what the person reads in the end.
func (l *laptop) ways(t *testing.T, n *harness.Node) map[string]string {
	t.Helper()
	_, port, _ := net.SplitHostPort(n.Gateway)
	_, r := l.login(t, n)
	return map[string]string{
		"command line": r.Stdout + r.Stderr,
		"application":  l.visit(t, "https://notes.curfew.test:"+port+"/"),
		"dashboard":    l.visit(t, "https://"+n.Gateway+"/admin/"),
	}
}

// mustStayOut tries all ways in at the nodes. One of the texts must stop each.
func (l *laptop) mustStayOut(t *testing.T, when string, nodes []*harness.Node, texts ...string) {
	t.Helper()
	for _, n := range nodes {
		for way, got := range l.ways(t, n) {
			if !strings.Contains(strings.ToLower(got), texts[0]) && !strings.Contains(got, texts[len(texts)-1]) {
				t.Errorf("%s, %s at %s: %s", when, way, n.Name, got)
			}
		}
		if list, err := n.Control.Sessions(t.Context(), frankSubject, false); err != nil || len(list) > 0 {
			t.Fatalf("%s, %s has sessions: %+v, %v", when, n.Name, list, err)
		}
	}
}

// The laptop is stolen while its browser is signed in at the provider. After a kill, nothing on it gets in without the
// password. After a lock, nothing gets in with it either.
func TestStolenLaptop(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	const asked, tampered, locked = "asks for the password", "before your last session ended", "locked you out"
	o := newOffice(t)
	first, last := o.Nodes[0], o.Nodes[2]
	stolen := o.newLaptop(t)
	stolen.ways(t, first)
	if list := first.MustCurfew(t, "sessions").Stdout; strings.Count(list, "ffox ("+frankSubject+")") != 2 ||
		stolen.passwords != 1 {
		t.Fatalf("%d passwords for:\n%s", stolen.passwords, list)
	}

	stolen.knows = false
	if r := o.Nodes[1].Curfew(t, "kill", "--subject", frankAddress, "--reason", "laptop stolen",
		"--wait", harness.Timeout.String()); r.Code != 0 || r.Stderr != "" {
		t.Fatalf("kill: %+v", r)
	}
	stolen.mustStayOut(t, "after the kill", o.Nodes, asked, tampered)
	spare := o.newLaptop(t)
	spare.ways(t, last)
	if spare.passwords != 1 || strings.Count(last.MustCurfew(t, "sessions").Stdout, "ffox") != 2 {
		t.Fatalf("the owner enters %d passwords, or has not 2 sessions", spare.passwords)
	}
	if _, r := stolen.login(t, last); r.Code == 0 || !strings.Contains(r.Stderr, tampered) {
		t.Fatalf("the owner's sign-in lets the thief in: %+v", r)
	}

	spare.knows = false // stolen too, while a node is cut off
	heal := o.cutOff(t, 2)
	if r := first.Curfew(t, "kill", "--subject", frankAddress, "--wait", "1s"); r.Code != 3 ||
		!strings.Contains(r.Stderr, last.Name) {
		t.Fatalf("kill during the partition: %+v", r)
	}
	thief, r := spare.login(t, last)
	stream, err := thief.DialService(t, "echo", "in the partition")
	if r.Code != 0 || err != nil {
		t.Fatalf("the node that is cut off: %+v, %v", r, err)
	}
	heal()
	probe.MustEnd(t, stream)
	o.restartAll(t)
	spare.mustStayOut(t, "after a partition and a restart", o.Nodes[2:], asked, tampered)

	spare.knows = true
	heal = o.cutOff(t, 2)
	if r := first.Curfew(t, "lock", "--subject", "FFox", "--reason", "password leaked", "--wait", "1s"); r.Code != 3 {
		t.Fatalf("lock during the partition: %+v", r)
	}
	heal()
	harness.WaitText(t, frankSubject, func() string { return last.MustCurfew(t, "locks").Stdout })
	if err := o.provider.SetClaims(frankSubject,
		oidc.Claims{"preferred_username": "other", "email": "other@example.com"}); err != nil {
		t.Fatal(err)
	}
	o.restartAll(t)
	o.newLaptop(t).mustStayOut(t, "with the password and another name", o.Nodes, locked)

	last.MustCurfew(t, "unlock", "--subject", frankAddress, "--wait", harness.Timeout.String())
	if _, r := stolen.login(t, first); r.Code == 0 || !strings.Contains(r.Stderr, tampered) {
		t.Errorf("the first thief, after the unlock: %+v", r)
	}
	if _, r := spare.login(t, first); r.Code != 0 {
		t.Errorf("the owner, after the unlock: %+v", r)
	}
}
