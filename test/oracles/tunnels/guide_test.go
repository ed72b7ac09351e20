// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// varyingInGuide matches what differs between the guide's site and that of the test. The time left
// shrinks while the test runs.
var varyingInGuide = regexp.MustCompile(
	`(gw\.example\.com|10\.[\d.]+):\d+|session \w{10}\b|\w{3} \d\d:\d\d|\b(corp|sso)\b|ended: .*?\);|` +
		`expires in (1h|59m(\d+s)?) unless|\(in (12h|11h59m(\d+s)?)\)|GNOME|X11`)

func TestUsersGuideShowsTheRealOutput(t *testing.T) {
	t.Parallel()
	unused := harness.SiteAddress(t)
	site := newSite(t, service("db", unused, "protocol: postgres")+service("cache", unused, "protocol: redis"), "")
	l := newLaptop(t, site, netfault.NewLine(t, 0)) // a network of its own, where the guide's ports are free
	l.Env = append(l.Env, peers.StartX11(t).Env()...)
	t.Cleanup(func() { l.run(l.curfew("down")) })

	follow := func(heading string) {
		for _, block := range kit.ManualBlocks(t, "docs/guides/clients.md", heading, "console") {
			command, shown, _ := strings.Cut(strings.TrimPrefix(block, "$ "), "\n")
			command = strings.ReplaceAll(command, "gw.example.com:8443", site.Gateway)

			var got string
			run := func() { got = l.run(l.command("sh", "-c", command+" 2>&1")).Stdout }
			if strings.HasPrefix(command, "curfew login") {
				l.atSite(run)
			} else {
				run()
			}

			if !kit.IsShown(shown, got, varyingInGuide) {
				t.Errorf("%s prints:\n%s\nbut the guide shows:\n%s", command, got, shown)
			}
		}
	}

	follow("Sign in and connect")
	follow("Local ports")
	l.expect(l.curfew("logout"), 0, "")
	follow("When your session ends")
}
