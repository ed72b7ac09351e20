// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/demo/demoprovider"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// service returns the service of the guide. The replacements are pairs of an old and a new text.
func (c *cluster) service(t testing.TB, replacements ...string) string {
	text := strings.TrimPrefix(kit.ManualBlocks(t, guide, "Set up the service", "yaml")[0], "services:\n")
	replacements = append(replacements, "10.0.0.5:6443", c.address, "/etc/curfew", c.dir)
	return strings.NewReplacer(replacements...).Replace(text)
}

// providers have the three people who can sign in. Each one is alice at her provider.
var providers = map[string]demoprovider.User{
	"sso":      {Name: "alice", Email: "alice@example.com", Groups: []string{"ops", "dev,qa", "system:masters"}},
	"partner":  {Name: "alice", Email: "alice@example.com", Groups: []string{"ops"}},
	"nameless": {Name: "alice", Groups: []string{"ops"}},
}

// newSite starts an agent with the providers.
func newSite(t testing.TB, services, extra string) *harness.Agent {
	return newSiteOf(t, "", services, extra)
}

// newSiteOf is newSite with another program than this tree's.
func newSiteOf(t testing.TB, program, services, extra string) *harness.Agent {
	gateway := harness.SiteAddress(t)
	extra += "\n" + harness.SlowHandshakes + "providers:\n"
	var issuers []string
	for name, user := range providers {
		p, err := demoprovider.Listen(demoprovider.Config{ClientID: "curfew", ClientSecret: "demo",
			RedirectURL: "https://" + gateway + "/callback/" + name, Users: []demoprovider.User{user}})
		kit.Check(t, err)
		go func() { _ = p.Run(t.Context()) }() // until the end of the test

		extra += fmt.Sprintf("  - {name: %s, issuer: %q, client_id: curfew, client_secret_file: %q}\n",
			name, p.Issuer(), sso.SecretFile(t, "demo"))
		issuers = append(issuers, strconv.Quote(p.Issuer()))
	}

	// The guide's rule is for one provider.
	const rule = `"ops" in identity.groups`
	named := `(identity.issuer in [` + strings.Join(issuers, ", ") + `] || session.method == "token") && `
	services = strings.ReplaceAll(services, rule, named+rule)
	return harness.Start(t, harness.Config{Program: program, Gateway: gateway, Services: services, Extra: extra})
}

// laptop has a session of its own, and no kubeconfig.
type laptop struct {
	*harness.Laptop
	t       testing.TB
	session api.Session
}

func newLaptop(t testing.TB, site *harness.Agent) *laptop { return signIn(t, site, "sso") }

func signIn(t testing.TB, site *harness.Agent, provider string) *laptop {
	l := &laptop{Laptop: site.NewLaptop(t), t: t}
	l.Env = []string{"BROWSER=" + harness.Demo(t) + " browser"}

	printed := l.succeeds("curfew login --accept-new -o json --provider " + provider + " " + site.Gateway)
	kit.Check(t, json.Unmarshal([]byte(printed), &l.session))
	return l
}

// command returns a line for the shell. Its end also ends the processes that it has started.
func (l *laptop) command(line string) *exec.Cmd {
	cmd := l.Exec(l.t, "sh", "-c", line)
	cmd.Dir = l.Home
	cmd.Env = append(cmd.Env, "TMPDIR="+l.Home,
		"PATH="+strings.Join([]string{filepath.Dir(l.Program), programs, helmPrograms, "/usr/bin", "/bin"}, ":"))
	cmd.SysProcAttr = ownProcesses()
	return cmd
}

// succeeds runs a line, and returns its standard output.
func (l *laptop) succeeds(line string) string {
	l.t.Helper()

	r := l.Run(l.t, l.command(line))
	if r.Code != 0 {
		l.t.Fatalf("%s: %+v", line, r)
	}
	return r.Stdout
}

// fails runs a line that must fail with a text in its errors.
func (l *laptop) fails(line, text string) harness.Result {
	l.t.Helper()

	r := l.Run(l.t, l.command(line))
	if r.Code == 0 || !strings.Contains(r.Stderr, text) {
		l.t.Errorf("%s must fail with %q: %+v", line, text, r)
	}
	return r
}

// kubectl runs kubectl through "curfew connect kube".
func (l *laptop) kubectl(args string) string {
	l.t.Helper()
	return l.succeeds(connect + "kubectl " + args)
}

const connect = "curfew connect kube -- "

// running is a line that runs until the end of the test.
type running struct {
	*peers.Process
	t        testing.TB
	keyboard io.Writer
}

func (l *laptop) start(line string) *running {
	cmd := l.command(line)
	keyboard := kit.Must(cmd.StdinPipe())(l.t)
	return &running{l.Background(l.t, cmd), l.t, keyboard}
}

// await returns the last group of a pattern in the output.
func (r *running) await(pattern string) string {
	r.t.Helper()

	var found []string
	kit.Eventually(r.t, "the output has "+pattern, func() bool {
		found = regexp.MustCompile(pattern).FindStringSubmatch(r.Output())
		return found != nil
	})
	return found[len(found)-1]
}

func (r *running) exitCode() int {
	r.t.Helper()

	select {
	case <-r.Exited():
	case <-time.After(kit.Patience):
		r.t.Fatalf("%q still runs", r.Args)
	}
	return r.ProcessState.ExitCode()
}

// startUp starts curfew up, and waits until it answers other commands.
func (l *laptop) startUp() *running {
	up := l.start("curfew up --foreground")
	up.await(`SERVICE +ADDRESS`)
	return up
}

// up starts curfew up, and returns the address of the service kube.
func (l *laptop) up() string { return l.startUp().await(`kube is at (\S+)\n`) }

// ownProcesses makes the end of a shell end all that it has started.
func ownProcesses() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
}
