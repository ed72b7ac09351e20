// SPDX-License-Identifier: Apache-2.0

//go:build linux

package upgrade

import (
	"crypto/tls"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// The proxy doesn't read a connection that was opened as tcp, whatever the service's protocol is by the time of the kill.
func TestKillNamesAServiceThatBecameADatabase(t *testing.T) {
	for _, command := range []string{"upgrade", "reload"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			r := start(t, options{nodes: 2})
			connect := func(name string) *user {
				u := mustUser(t, r.nodes[0], name)
				c := kit.Must(r.stream(r.nodes[0], u, tls.VersionTLS13))(t)
				t.Cleanup(func() { c.Close() })
				kit.Check(t, c.check())
				return u
			}
			users := []*user{connect("killed-here"), connect("killed-elsewhere")}

			for _, n := range r.nodes {
				config := string(kit.Must(os.ReadFile(n.ConfigPath()))(t))
				kit.WriteFile(t, n.ConfigPath(), strings.Replace(config, "name: stream,", "name: stream, protocol: redis,", 1))
				n.MustCurfew(t, command, "--run", n.RunDir())
			}

			for i, u := range users {
				if res := kill(t, r.nodes[i], u); !slices.Equal(res.TCPServices, []string{"stream"}) {
					t.Errorf("%s: %+v", u.name, res)
				}
			}
		})
	}
}
