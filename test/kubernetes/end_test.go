// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"net/http"
	"strings"
	"testing"
)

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

	report := site.MustCurfew(t, "kill", l.session.ID.String(), "--reason", "laptop stolen").Stdout
	if !strings.Contains(report, "pods, their processes and tokens that were made through kube go on") {
		t.Errorf("the report does not say what survives:\n%s", report)
	}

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

func testEndOfGrant(t *testing.T, c *cluster) {
	site := newSite(t, c.service(t, `"ops" in identity.groups`, `"prod" in grants`), "grants: [{name: prod, max: 1h}]")
	l := newLaptop(t, site)
	site.MustCurfew(t, "grant", "alice@example.com", "prod", "--for", "1h", "--reason", "test")
	port := l.up()
	streams := l.openAll(connect)

	site.MustCurfew(t, "revoke", "alice@example.com", "prod")
	for name, stream := range streams {
		stream.exitCode()
		if !strings.Contains(stream.Output(), "grant") {
			t.Errorf("%s has ended without the reason", name)
		}
	}

	l.fails("kubectl -s http://"+port+" get pods", "curfew grant alice@example.com prod")
}
