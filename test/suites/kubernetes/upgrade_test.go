// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/released"
)

// lastRelease is the one that this tree must upgrade in place.
const lastRelease = "ecb2ddc36a65536be786713f480aa655e3c8c2b6"

// testUpgradeInPlace leaves a stream of each kind in the proxy process of a release. A kill must still reach them.
func testUpgradeInPlace(t *testing.T, c *cluster) {
	old := filepath.Join(released.Source(t, lastRelease), "curfew")
	installed := filepath.Join(t.TempDir(), "curfew")
	kit.Check(t, os.Symlink(old, installed))

	site := newSiteOf(t, installed, c.service(t), "")
	l := newLaptop(t, site)
	l.Program = old
	l.up()
	streams := l.openAll(connect)
	shell := openShell(l, afterEnv)

	kit.Check(t, os.Remove(installed))
	kit.Check(t, os.Symlink(harness.Binary(t), installed))
	site.MustCurfew(t, "upgrade")
	status := kit.Must(site.Control.Status(t.Context()))(t)
	if len(status.OldProcesses) != 1 {
		t.Fatalf("no old process has the streams: %+v", status)
	}

	for _, exec := range []*running{shell, streams["exec"], streams["exec with SPDY"]} {
		fmt.Fprintln(exec.keyboard, "echo $((111 * 111))")
		exec.await("12321")
	}
	probe.MustWork(t, streams["port-forward"].dial())
	probe.MustWork(t, streams["port-forward with SPDY"].dial())
	for _, name := range []string{"logs -f", "get -w"} {
		before := len(streams[name].Output())
		kit.Eventually(t, name+" goes on", func() bool { return len(streams[name].Output()) > before })
	}

	// The release's kubeconfig and port serve both clients.
	for _, l.Program = range []string{old, harness.Binary(t)} {
		if got := l.succeeds(afterEnv + "kubectl auth whoami"); !strings.Contains(got, alice) {
			t.Errorf("with %s, alice is:\n%s", l.Program, got)
		}
	}

	result, _ := site.KillJSON(t, l.session.ID.String(), "--reason", "laptop stolen")
	if !result.Verified || strings.Join(result.Kubernetes, " ") != "kube" {
		t.Errorf("kill: %+v", result)
	}
	streams["exec at the port of curfew up"] = shell
	for name, stream := range streams {
		if code := stream.exitCode(); code == 0 || !strings.Contains(stream.Output(), "laptop stolen") {
			t.Errorf("%s has ended with %d", name, code)
		}
	}
}
