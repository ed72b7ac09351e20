// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

const (
	longRule = `("dba" in identity.groups || "site-reliability-engineering" in identity.groups || ` +
		`"analysts" in identity.groups) && !("contractors" in identity.groups)`
	markupName = "<img src=x>maximiliane.mustermann@subsidiary.example.com"
)

// office is a cluster with a dashboard on its first node.
type office struct {
	*sso.Tab
	first, second *harness.Agent
	echo          string // the address of an upstream
}

// TestDashboardForASecurityOfficer asks an officer's questions about a cluster whose second node lacks the kernel.
func TestDashboardForASecurityOfficer(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	o := &office{echo: peers.StartEcho(t)}
	shared := fmt.Sprintf("  - {name: orders-db, upstream: %q, replica_group: orders, allow: '%s'}\n", o.echo, longRule)
	services := shared + fmt.Sprintf(`  - {name: ssh, upstream: %q, connectors: {}, allow: 'true'}
  - name: customer-warehouse
    protocol: postgres
    upstream: warehouse.cluster-c9akciq32xyz.eu-central-1.databases.invalid:5432
    upstream_tls: {}
    allow: '%s'
    accounts:
      - {name: reader, allow: 'true', password_file: %[3]q}
      - {name: owner, allow: '"dba" in identity.groups', password_file: %[3]q}
`, o.echo, longRule, sso.SecretFile(t, "secret"))
	d := sso.Deploy(t, services, "", harness.OwnCluster(t)+"admins: [{allow: 'true', roles: [view, kill]}]\n")
	o.first = d.Agent
	o.Tab = openDashboard(t, o.first)

	o.testDrillPasses(t)

	token := strings.TrimSpace(o.first.MustCurfew(t, "cluster", "token").Stdout)
	o.second = harness.Start(t, harness.Config{Name: o.first.Name + "-frankfurt", Services: shared,
		Extra: harness.OwnCluster(t) + "enforcement: userspace\n", Args: []string{"--join", token}})
	o.connect(t, o.first, "bob", "analysts")
	o.connect(t, o.second, "alice", "dba")
	o.connect(t, o.second, markupName, "site-reliability-engineering")
	o.first.CreateSession(t, "mallory", time.Hour, "--group", "dba", "--group", "contractors")

	o.testHealth(t)
	o.testDrillFails(t)
	o.testSessions(t)
	o.testConnectors(t)
	o.testExplanation(t)
	o.testAccesses(t)
	o.testAuditSearch(t)
	o.testCSVEqualsThatOfTheCommand(t)
	checkNoFault(t, o.Tab, o.first)

	o.testOnlyPeopleAsk(t)
	o.testRareAnswers(t)

	d.Reconfigure(t, "[view, kill]", "[view]")
	o.Eval(t, "setTimeout(() => location.reload())")
	o.Await(t, "document.getElementById('me').textContent", "roles: view")
	o.open(t, "drill")
	o.Shows(t, "#drill-role", "requires the kill role")
	o.Holds(t, `document.getElementById("drill-run").hidden`)
}

// connect gives a new user a working connection to orders-db.
func (o *office) connect(t *testing.T, node *harness.Agent, user, group string) {
	t.Helper()
	_, credentials := node.CreateSession(t, user, time.Hour, "--group", group)
	node.Connect(t, credentials, "orders-db")
}

// open goes to a view.
func (o *office) open(t *testing.T, view string) {
	t.Helper()
	o.Do(t, chromedp.Click(chromedp.CSS("nav a[href='#"+view+"']")), chromedp.WaitVisible(chromedp.CSS("#view-"+view)))
}

// submit fills in fields, given as pairs of an ID and a value, and submits their form.
func (o *office) submit(t *testing.T, fields ...string) {
	t.Helper()
	for i := 0; i < len(fields); i += 2 {
		o.Eval(t, fmt.Sprintf("document.getElementById(%q).value = %q", fields[i], fields[i+1]))
	}
	o.Eval(t, fmt.Sprintf("document.getElementById(%q).form.requestSubmit()", fields[0]))
}

// brokenWords lists the visible words of usual length that do not stand on one line.
const brokenWords = `(() => {
	const broken = [], texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
	while (texts.nextNode()) {
		const text = texts.currentNode;
		if (text.parentElement.closest(".hidden")) continue;
		for (const word of text.data.matchAll(/\b[\w.]{2,20}\b/g)) {
			const range = new Range();
			range.setStart(text, word.index);
			range.setEnd(text, word.index + word[0].length);
			if (new Set([...range.getClientRects()].map(r => r.top)).size > 1) broken.push(word[0]);
		}
	}
	return "[" + broken + "]";
})()`

// look checks the layout of the present view at several widths. With -pictures, it also takes screenshots.
func (o *office) look(t *testing.T, name string) {
	t.Helper()
	checkScreenReader(t, o.Tab)
	o.Holds(t, `!document.querySelector("img")`)

	for _, screen := range []struct {
		name          string
		width, height int64
	}{{"phone", 390, 1900}, {"tablet", 970, 1100}, {"dashboard", 1320, 960}} {
		o.Size(t, screen.width, screen.height)
		if flag.Lookup("pictures").Value.String() != "" {
			o.Screenshot(t, screen.name+"-cluster-"+name, "dark")
			o.Screenshot(t, screen.name+"-cluster-"+name, "light")
		}
		if fits, broken := o.Eval(t, fitsScreen), o.Eval(t, brokenWords); fits != "true" || broken != "[]" {
			t.Errorf("%s at %d pixels: fits: %s, broken words: %s", name, screen.width, fits, broken)
		}
		if screen.name == "phone" { // the header and the figures take a quarter of a small screen at most
			o.Holds(t, `document.getElementById("figures").getBoundingClientRect().bottom + scrollY < 667 / 4`)
		}
	}
}

func (o *office) testDrillPasses(t *testing.T) {
	o.open(t, "drill")
	o.Shows(t, "#drill-last", "No drills have been run yet")

	o.Do(t, chromedp.SendKeys(chromedp.CSS("#drill-run"), kb.Enter))
	o.Shows(t, "#drill-outcome", "The drill passed on", "(the only node)")
	o.Shows(t, "#drill-nodes", o.first.Name, "passed", " ms")
	o.Shows(t, "#drill-last", "by carol@example.com", "ago")
	o.Shows(t, "#figure-drill", "Passed")
	o.Holds(t, `!document.getElementById("problems").textContent.includes("drill")`)
	o.Holds(t, `document.activeElement.id == "drill-run"`)
}

func (o *office) testHealth(t *testing.T) {
	o.open(t, "nodes")
	o.Shows(t, "#figure-health.warn", "1 of 2 nodes")
	o.Shows(t, "#detail-health", "in user space only: 1")
	o.Shows(t, "#nodes", "enforcing", "gate", "in user space only", "On that host: ")
	o.Shows(t, "#problems", "On "+o.second.Name+": ")
	o.look(t, "nodes")
}

func (o *office) testDrillFails(t *testing.T) {
	o.open(t, "drill")
	o.Do(t, chromedp.Click(chromedp.CSS("#drill-run")))
	o.Shows(t, "#drill-outcome", "FAILED: 1 of 2 nodes passed")
	o.Shows(t, "#drill-problems", o.second.Name, "user space", "Hint: ")
	o.Shows(t, "#drill-nodes tr:last-child", o.second.Name, "FAILED")
	o.Shows(t, "#figure-drill", "Failed")
	o.Shows(t, "#problems li", "drill: failed on ", o.second.Name)
	o.look(t, "drill")
}

func (o *office) testSessions(t *testing.T) {
	o.open(t, "sessions")
	o.Shows(t, "#sessions", "orders-db 1", "on "+o.second.Name, markupName)
	o.Shows(t, "#figure-connections", "3")
	o.look(t, "sessions")

	o.open(t, "connections")
	o.Shows(t, "#connections", markupName)
	o.look(t, "connections")
}

func (o *office) testConnectors(t *testing.T) {
	token := o.first.ConnectorToken(t, "web*", "--label", "site=frankfurt-am-main", "--label", "env=prod")
	(&harness.Connector{Token: token, Name: "web17", Allow: []string{o.echo}}).Start(t)
	gone := (&harness.Connector{Token: token, Name: "web18", Allow: []string{o.echo}}).Start(t)
	o.first.WaitConnector(t, "web17", "web18")
	kit.Check(t, gone.Cmd.Process.Kill())

	// The other node learns the version and the address from the first.
	version := strings.Fields(o.first.MustCurfew(t, "version").Stdout)[1]
	harness.Eventually(t, "the connectors at the other node", func() error {
		list := o.second.MustCurfew(t, "connectors", "web18", "away").Stdout
		if !strings.Contains(list, version) || !strings.Contains(list, "127.0.0.1") {
			return fmt.Errorf("want version %s, got\n%s", version, list)
		}
		return nil
	})

	o.open(t, "connectors")
	o.Shows(t, "#connectors tr:first-child", "web18", "away", "since ", version, "127.0.0.1")
	o.Shows(t, "#connectors tr:last-child", "web17", "connected", "env=prod", o.first.Name)
	o.look(t, "connectors")
}

func (o *office) testExplanation(t *testing.T) {
	o.open(t, "services")
	o.Shows(t, "#services tr", "customer-warehouse", "Account reader", "Account owner", longRule)
	o.look(t, "services")
	o.Holds(t, `document.querySelector("#services td:has(code)").offsetWidth > 500`)

	o.PressInRow(t, "Who can connect: customer-warehouse")
	o.Shows(t, "#explanation", "alice", "reader, owner", markupName, "the session's deadline", "refuses 2 other users")
	o.look(t, "people")

	o.Do(t, chromedp.Click(chromedp.CSS("#explanation tr:nth-child(2) button")))
	o.Shows(t, "#explain-outcome", "alice can connect to customer-warehouse")
	o.Shows(t, "#explanation dl", "Until", "owner")

	later := time.Now().Add(10 * time.Minute).Format("2006-01-02T15:04")
	o.submit(t, "explain-service", "orders-db", "explain-subject", "mallory", "explain-source", "10.1.2.3", "explain-at", later)
	o.Shows(t, "#explain-outcome", "mallory can't connect to orders-db from 10.1.2.3 at ")
	o.Shows(t, "#explanation h3", o.first.Name+", "+o.second.Name)
	o.Shows(t, "#explanation .refuses", "contractors", "denies access", "identity.groups = ")
	o.Shows(t, "#explanation", "Direct access on "+o.first.Name, "only listens on loopback")
	o.look(t, "explain")

	o.submit(t, "explain-service", "ssh.web17")
	o.Shows(t, "#explain-outcome", "mallory can connect to ssh.web17")
}

func (o *office) testAccesses(t *testing.T) {
	o.first.MustCurfew(t, "kill", "--subject", "bob")
	o.open(t, "services")
	o.PressInRow(t, "Accesses: orders-db")
	o.Shows(t, "#accesses-shown", "3 accesses")
	o.Shows(t, "#accesses tr:first-child", markupName, "on "+o.second.Name, "still open")
	o.Shows(t, "#accesses tr:last-child", "bob", "killed")

	past := time.Now().AddDate(0, 0, -3).Format(time.DateOnly)
	o.submit(t, "accesses-from", past, "accesses-until", past)
	o.Shows(t, "#accesses", "No access matches")

	o.submit(t, "accesses-service", "misspelt", "accesses-until", "")
	o.Shows(t, "#accesses-notices", "misspelt")
}

func (o *office) testAuditSearch(t *testing.T) {
	o.open(t, "audit")
	o.submit(t, "audit-action", "", "audit-service", "orders-db")
	o.Shows(t, "#audit", "alice", "orders-db")
	o.Holds(t, `!document.getElementById("audit").innerText.includes("mallory")`)

	o.submit(t, "audit-service", "")
	o.Shows(t, "#audit", "mallory", "drill")
	o.look(t, "audit")

	o.submit(t, "audit-until", time.Now().AddDate(0, 0, -3).Format(time.DateOnly))
	o.Shows(t, "#audit", "No record matches")
}

// testOnlyPeopleAsk checks that an update of the page neither repeats a question nor counts as activity.
func (o *office) testOnlyPeopleAsk(t *testing.T) {
	o.Eval(t, `(real => window.fetch = (url, options) => {
		window.requests?.push(url + (options?.headers?.["X-Curfew-Active"] ? " active" : ""));
		return real(url, options);
	})(fetch)`)

	for _, view := range []string{"explain", "accesses", "audit"} {
		o.open(t, view)
		o.Eval(t, `(window.requests = [], document.dispatchEvent(new Event("visibilitychange")))`)
		o.Holds(t, `requests.includes("v1/status") && !requests.some(url => /explain|audit|active/.test(url))`)

		o.submit(t, view+"-service", "orders-db")
		o.Holds(t, `requests.filter(url => url.endsWith(" active")).length == 1`)
	}
}
