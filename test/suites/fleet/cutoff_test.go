// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// cutOff drops a node's traffic with other nodes. The laptop still reaches it.
func cutOff(t *testing.T, n *harness.Node) (mend func()) {
	program := peers.Find(t, "nft")
	nft := func(rules string) {
		kit.Check(t, n.Host.Do(exec.CommandContext(t.Context(), program, rules).Run))
	}

	nft("add table ip cut; add chain ip cut in { type filter hook input priority 0; }; add rule ip cut in udp dport 7946 drop")
	return func() { nft("delete table ip cut") }
}

func TestCutOffHostSignsNobodyOut(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2)
	f.provider = ", revalidate: {every: 1s, grace: 12s}"
	job := func() string {
		return local("job", "tcp", peers.StartServer(t, func(c net.Conn) {
			fmt.Fprint(c, "started")
			_, _ = io.Copy(io.Discard, c) // until the cut
		}))
	}
	gateway := f.add(t, "", job)
	host := f.add(t, "", func() string {
		wiki := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "the wiki") }))
		t.Cleanup(wiki.Close)
		return job() + sso.WebService("wiki", wiki.Listener.Addr().String(), "")
	})

	f.signIn(t, gateway, nil)
	f.browser.On(func(to string) (net.Conn, error) {
		return f.dial(strings.Replace(to, "wiki.curfew.test", host.Addr, 1))
	})
	wikiSays := func(path, want string) {
		t.Helper()
		harness.Eventually(t, want, func() error {
			page, err := f.browser.Walk(t.Context(), "https://wiki.curfew.test:8443"+path, nil)
			if !strings.Contains(page.Body, want) {
				return fmt.Errorf("%+v, %v", page, err)
			}
			return nil
		})
	}
	wikiSays("/.curfew/sign-in?to=/", "the wiki")
	atGateway := prints(t, f.start(t, "curfew", "connect", "--stdio", "job."+gateway.Name), "started")
	atHost := prints(t, f.start(t, "curfew", "connect", "--stdio", "job."+host.Name), "started")

	mend := cutOff(t, host)
	kit.Eventually(t, "the cut at the host", func() bool { return exited(atHost) })
	f.says(t, "lost contact with its cluster", "connect", "--stdio", "job."+host.Name)
	f.says(t, "your session expires", "status", "--agent", host.Gateway)
	wikiSays("/", "lost contact with its cluster")

	mend()
	f.settle(t)
	wikiSays("/", "the wiki")
	harness.Eventually(t, "the host to accept the laptop again", func() error {
		if r := f.alice.Curfew(t, "connect", "--stdio", "job."+host.Name); r.Stdout != "started" {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	if exited(atGateway) || f.browser.Passwords != 1 {
		t.Errorf("%d passwords; the job at the gateway: %s", f.browser.Passwords, atGateway.Output())
	}
}
