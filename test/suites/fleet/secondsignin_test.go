// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"io"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// shareProvider lets a node reach the provider, which listens on the loopback of the first host.
func (f *fleet) shareProvider(t *testing.T, n *harness.Node) {
	address := strings.TrimPrefix(f.issuer, "http://")
	l := kit.Must(n.Host.Listen(address))(t)

	peers.Serve(t, l, func(c net.Conn) {
		provider, err := f.Net.Hosts[0].Dial("", address, harness.Timeout)
		if err != nil {
			return
		}
		go func() {
			_, _ = io.Copy(provider, c) // either side ends it
			provider.Close()
		}()
		_, _ = io.Copy(c, provider)
	})
}

func TestGuideOnASecondNodeForSignIns(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	f.redirects = []string{"https://" + f.Net.Addr(1) + ":8443/callback/corp"}
	job := func() string {
		return local("job", "tcp", peers.StartServer(t, func(c net.Conn) { _, _ = io.WriteString(c, "done") }))
	}
	gw := f.add(t, "", job)
	db1 := f.add(t, "", job)
	db2 := f.add(t, "", job)
	f.shareProvider(t, db1)
	f.settle(t)

	section := kit.ManualBlocks(t, "docs/guides/cluster.md", "Add a second sign-in node", "yaml")[0]
	section = strings.NewReplacer("https://accounts.example.com", f.issuer,
		"/etc/curfew/corp.secret", sso.SecretFile(t, "s3cret")).Replace(section)
	config := kit.Must(os.ReadFile(db1.ConfigPath()))(t)
	kit.Check(t, os.WriteFile(db1.ConfigPath(), append([]byte(section), config...), 0o600))
	r := db1.Upgrade(t)
	if strings.Contains(r.Stdout+r.Stderr, "restart") {
		t.Errorf("the upgrade is not enough: %+v", r)
	}

	f.signIn(t, gw, nil)
	gw.Stop(t)
	f.alice.Curfew(t, "logout")
	if r := f.alice.SignIn(t, "login", "--no-browser"); r.Code != 0 {
		t.Fatalf("a laptop that knows the cluster cannot sign in: %+v", r)
	}
	prints(t, f.start(t, "curfew", "connect", "--stdio", "job."+db2.Name), "done")

	f.alice.Laptop = db1.NewLaptop(t)
	f.alice.Host = f.Net.Switch
	f.alice.Agent = db1.Agent
	f.alice.MustLogin(t)
	prints(t, f.start(t, "curfew", "connect", "--stdio", "job."+db2.Name), "done")
}
