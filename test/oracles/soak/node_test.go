// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// node is an agent with its files. Only the goroutine of the test uses it.
type node struct {
	*harness.Node
	index       int
	files       string            // has the program, the certificate and the small disk
	certificate *x509.Certificate // the newest one in files
	renewed     time.Time         // zero once the node has shown certificate
	extra       string            // top-level YAML
	reloads     int

	down    bool   // the agent does not run
	busy    bool   // its proxy process is stopped or restarts, so it takes no commands
	full    bool   // its disk is full
	current moment // its proxy process has served no connection from before
	old     []oldProxy
}

// oldProxy is a proxy process that an upgrade has replaced.
type oldProxy struct {
	pid    int
	served span
}

// Each node has a link of its own to the balancer, so a partition of the cluster cuts no client off.
func balancerIP(node int) string  { return fmt.Sprintf("10.88.%d.1", node) }
func gatewayIP(node int) string   { return fmt.Sprintf("10.88.%d.2", node) }
func gatewayAddr(node int) string { return fmt.Sprintf("%s:%d", gatewayIP(node), harness.GatewayPort) }

// disk is a small file system with the state and the audit trail.
func (n *node) disk() string { return filepath.Join(n.files, "disk") }

func (n *node) String() string { return nodeName(n.index) }

// startNode starts the next node. All but the first join the cluster.
func (w *world) startNode(outside *network.Host) {
	t, i := w.t, len(w.nodes)
	host, link := w.cluster.Net.Hosts[i], fmt.Sprintf("front%d-", i)
	kit.Check(t, network.Link(outside, host, link))
	kit.Check(t, outside.Address(link+"0", balancerIP(i)))
	kit.Check(t, host.Address(link+"1", gatewayIP(i)))
	w.upstreams.addTaps(t, host, i)
	w.provider.addTap(t, host, i)

	n := &node{Node: &harness.Node{Host: host, Addr: w.cluster.Net.Addr(i)}, index: i}
	n.makeFiles(t)
	n.install(t, w.program)
	n.certificate = w.authority.renew(t, n.files)
	n.extra = w.topLevel(n)
	config := w.config(n)
	config.Host, config.Program, config.Args = host, filepath.Join(n.files, "curfew"), []string{"--log-level", "info"}
	config.Wrapper = []string{"sh", "-c", `exec "$@" >>"$0" 2>&1`, w.logOf(i)} // a failed test would print all of it
	if i > 0 {
		config.Args = append(config.Args, "--join", w.cluster.Token(t))
	}
	n.Agent = harness.Start(t, config)
	w.note("%v is called %s", n, n.Name)
	w.nodes, w.cluster.Nodes = append(w.nodes, n), append(w.cluster.Nodes, n.Node)
}

func (n *node) makeFiles(t *testing.T) {
	var err error
	n.files, err = os.MkdirTemp("", "curfew-soak-")
	kit.Check(t, err)
	t.Cleanup(func() { os.RemoveAll(n.files) })
	kit.Check(t, os.Chmod(n.files, 0o755)) // for the user of the proxy process
	kit.Check(t, os.Mkdir(n.disk(), 0o755))
	kit.Check(t, syscall.Mount("curfew-test", n.disk(), "tmpfs", 0, "size=64m,mode=0755"))
	t.Cleanup(func() { kit.Check(t, syscall.Unmount(n.disk(), syscall.MNT_DETACH)) })
}

// install replaces the node's program with a new file, as a package does. Another process writes it: a child of this
// one could inherit the open file for a moment, and then the file could not be executed.
func (n *node) install(t *testing.T, program string) {
	path := filepath.Join(n.files, "curfew")
	if out, err := exec.Command("install", program, path+".new").CombinedOutput(); err != nil {
		t.Fatalf("install: %v: %s", err, out)
	}
	kit.Check(t, os.Rename(path+".new", path))
}

// The grace time is longer than any run, so an outage of the provider ends no session.
const topLevel = `state: %[1]s/state
audit: {dir: %[1]s/audit}
tls: {certificate: %[2]s/tls.pem, key: %[2]s/tls.key}
cluster: {listen: "%[3]s:7946"}
providers: [{name: corp, issuer: %[4]q, client_id: %[5]s, revalidate: {every: 10s, grace: 24h}}]
machines: [{name: ci, issuer: %[6]q, audience: gateway, subjects: ['*'], jwks_file: %[7]q}]
trusted_proxies: [%[8]s]
`

func (w *world) topLevel(n *node) string {
	return fmt.Sprintf(topLevel, n.disk(), n.files, n.Addr, w.provider.URL, fakeprovider.ClientID, machineIssuer,
		w.provider.keysFile, balancerIP(n.index))
}

// config returns the configuration of a node. Each reload changes the text of the policy, but not its meaning.
func (w *world) config(n *node) harness.Config {
	var services strings.Builder
	policy := fmt.Sprintf(`identity.subject != "nobody%d"`, n.reloads)
	for _, s := range [][2]string{
		{"name: db, protocol: postgres", w.upstreams.postgres},
		{"name: shell, protocol: ssh", w.upstreams.ssh.Addr},
		{"name: live, protocol: http, host: live" + domain, w.upstreams.websocket},
	} {
		// To the judge, a partition is no cause for closing a connection.
		fmt.Fprintf(&services, "  - {%s, upstream: %q, allow: '%s', partition: available}\n", s[0], s[1], policy)
	}
	return harness.Config{Gateway: gatewayAddr(n.index), URL: "https://" + w.balancer.addr, DefaultState: true,
		Extra: n.extra, Services: services.String()}
}

// stop ends the agent in order, and checks that it leaves nothing. Unlike Agent.Stop, it allows old proxy processes.
func (n *node) stop(t *testing.T) {
	if n.down {
		return
	}
	n.down = true
	proxies := children(n.EnforcerPID())
	for _, pid := range proxies {
		_ = syscall.Kill(pid, syscall.SIGCONT) // it may have exited
	}
	harness.Eventually(t, "the agent to stop", func() error {
		if syscall.Kill(n.EnforcerPID(), syscall.SIGTERM) == nil { // the second signal ends live connections
			return fmt.Errorf("%v still runs", n)
		}
		return nil
	})
	n.WaitExit(t)
	n.CheckNothingLeft(t, proxies...)
}

// logLines returns the last lines of the agent's log that contain a text.
func logLines(path, text string, count int) string {
	log, _ := os.ReadFile(path) // the agent may not have started
	var found []string
	for line := range strings.Lines(string(log)) {
		if strings.Contains(line, text) {
			found = append(found, line)
		}
	}
	return strings.Join(found[max(len(found)-count, 0):], "")
}
