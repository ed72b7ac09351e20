// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

const survivors = "pods and tokens created through kube"

// openAll opens a stream of each kind.
func (l *laptop) openAll(prefix string) map[string]*running {
	streams := map[string]*running{}
	for name, open := range streamKinds {
		streams[name] = open(l, prefix)
	}
	return streams
}

func testKill(t *testing.T, c *cluster) {
	site := newSite(t, c.service(t), "")
	l := newLaptop(t, site)
	port := l.up()
	streams := l.openAll(connect)
	shell := openShell(l, afterEnv)
	script := l.start(connect + "sh -c 'echo ready; read line; kubectl get pods'") // it has no connection to cut
	script.await("ready")
	streams["a later command"] = script

	preview, _ := site.KillJSON(t, l.session.ID.String(), "--dry-run", "--spare-processes")
	if len(preview.Kubernetes) != 1 {
		t.Errorf("a kill that spares processes names %q", preview.Kubernetes)
	}
	report := site.MustCurfew(t, "kill", l.session.ID.String(), "--reason", "laptop stolen").Stdout
	if !strings.Contains(report, survivors) {
		t.Errorf("the report does not say what survives:\n%s", report)
	}

	fmt.Fprintln(script.keyboard)
	for name, stream := range streams {
		if code := stream.exitCode(); code != 4 || !strings.Contains(stream.Output(), "laptop stolen") {
			t.Errorf("%s has ended with %d", name, code)
		}
	}
	if code := shell.exitCode(); code == 0 || !strings.Contains(shell.Output(), "laptop stolen") {
		t.Errorf("at the port of curfew up, exec has ended with %d", code)
	}

	// Without a cache, these begin with requests whose Status they do not print.
	for _, command := range []string{"kubectl --cache-dir new -s %s get pods", "kubectl -s %s auth whoami",
		"helm --kube-apiserver %s list"} {
		l.fails(strings.Replace(command, "%s", "http://"+port, 1), "laptop stolen")
	}

	message := expectRefusal(t, "after the kill", nil, "http://"+port+"/api", http.Header{})
	if !strings.Contains(message, "laptop stolen") {
		t.Errorf("the Status says: %s", message)
	}
}

// Helm retries a closed port until its own timeout. Afterwards, she frees the release as the guide says.
func testKillUnderHelm(t *testing.T, c *cluster) {
	site := newSite(t, c.service(t), "")
	l := newLaptop(t, site)
	l.succeeds("helm create chart && rm -r chart/templates/*")
	kit.WriteFile(t, filepath.Join(l.Home, "chart/templates/never-ready.yaml"), `apiVersion: apps/v1
kind: Deployment
metadata: {name: never-ready}
spec:
  selector: {matchLabels: {never: ready}}
  template: {metadata: {labels: {never: ready}}, spec: {containers: [{name: a, image: a}]}}
`)
	helm := l.start(connect + "helm install waiting ./chart --wait --timeout 1h --debug")
	helm.await("actualStatus=InProgress") // its watch has begun

	site.MustCurfew(t, "kill", l.session.ID.String(), "--reason", "laptop stolen")

	if code := helm.exitCode(); code != 4 || !strings.Contains(helm.Output(), "laptop stolen") {
		t.Errorf("it has ended with %d:\n%s", code, helm.Output())
	}

	again := newLaptop(t, site)
	if status := again.succeeds(connect + "helm status waiting"); !strings.Contains(status, "pending-install") {
		t.Errorf("the release is not pending:\n%s", status)
	}
	again.succeeds(connect + "helm uninstall waiting")
	again.succeeds(connect + "helm install waiting " + filepath.Join(l.Home, "chart"))
}

func testEndOfGrant(t *testing.T, c *cluster) {
	site := newSite(t, c.service(t, `"ops" in identity.groups`, `"prod" in grants`), "grants: [{name: prod, max: 1h}]")
	l := newLaptop(t, site)
	site.MustCurfew(t, "grant", "alice@example.com", "prod", "--for", "1h", "--reason", "test")
	port := l.up()
	streams := l.openAll(connect)

	report := site.MustCurfew(t, "revoke", "alice@example.com", "prod").Stdout
	if !strings.Contains(report, survivors) {
		t.Errorf("the report does not say what survives:\n%s", report)
	}

	expectEnds(streams, "your grant for kube was revoked")
	l.fails("kubectl -s http://"+port+" get pods", "curfew grant alice@example.com prod")
}

func testEndOfRule(t *testing.T, c *cluster) {
	site := newSite(t, c.service(t), "")
	l := newLaptop(t, site)
	streams := l.openAll(connect)
	port := l.up() // last, because its next poll after the reload closes the port

	site.Reconfigure(t, `"ops" in`, `"nobody" in`)
	expectEnds(streams, "policy")
	l.fails("kubectl -s http://"+port+" get pods", "policy does not allow you to use kube")
}

// testScriptOutlivesACut lets the service's idle timeout end a watch. Access goes on, so the script keeps its exit code.
func testScriptOutlivesACut(t *testing.T, c *cluster) {
	site := newSite(t, c.service(t, "name: kube", "name: kube\n    idle_timeout: 5s"), "")
	script := newLaptop(t, site).start(connect + "sh -c 'kubectl get -w pod shell; read -r line; kubectl get pods'")

	script.await("(?s)Running.*curfew: .*idle")
	_, _ = script.keyboard.Write([]byte("\n"))

	if code := script.exitCode(); code != 0 {
		t.Errorf("the script has ended with %d:\n%s", code, script.Output())
	}
}

func testDeadline(t *testing.T, c *cluster) {
	l := newLaptop(t, newSite(t, c.service(t), "sessions: {absolute_timeout: 30s, idle_timeout: 0s}"))
	shell := openShell(l, connect)

	if code := shell.exitCode(); code != 4 || !strings.Contains(shell.Output(), "your session has ended") {
		t.Errorf("exec has ended with %d", code)
	}
}

// expectEnds waits for streams whose session goes on.
func expectEnds(streams map[string]*running, reason string) {
	for name, stream := range streams {
		code := stream.exitCode()
		if !strings.Contains(stream.Output(), reason) || code != 1 {
			stream.t.Errorf("%s has ended with %d, and must say %q", name, code, reason)
		}
	}
}
