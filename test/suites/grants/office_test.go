// SPDX-License-Identifier: Apache-2.0

//go:build linux

package grants

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// office has a gateway where people sign in and commands go, and a host with the services. Carol may give the grant.
type office struct {
	gateway, host *harness.Agent
	alice, carol  *sso.User
	postgres      string
	sshd          *peers.SSH
}

const officeServices = `
  - {name: echo, upstream: 'ECHO', allow: 'GRANT'}
  - {name: db, protocol: postgres, upstream: 'POSTGRES', allow: 'GRANT'}
  - {name: reports, protocol: postgres, upstream: 'POSTGRES', allow: 'true'}
  - {name: shop, protocol: postgres, upstream: 'POSTGRES', upstream_tls: {server_name: localhost}, allow: 'true',
     authority_file: AUTHORITIES/shop, accounts: [{name: reader, allow: 'true'}, {name: owner, allow: 'GRANT'}]}
  - {name: box, protocol: ssh, upstream: 'SSHD', allow: 'true', gateway_addresses: [127.0.0.1],
     authority_file: AUTHORITIES/box, accounts: [{name: deploy, allow: 'true'}, {name: root, allow: 'GRANT'}]}
  - {name: wiki, protocol: http, host: wiki.curfew.test, upstream: 'WIKI',
     allow: '!request.path.startsWith("/admin/") || GRANT'}
`

// Each check leaves alice without a grant.
func TestOffice(t *testing.T) {
	t.Parallel()
	o := startOffice(t)

	t.Run("CommandInARefusalOpensARunningPort", o.testCommandInARefusal)
	t.Run("RevokeAfterAnExtension", o.testRevokeAfterAnExtension)
	t.Run("WrongCommandGivesNothing", o.testWrongCommands)
	t.Run("TunnelSaysWhy", o.testTunnelSaysWhy)
	t.Run("OnlyTheGrantsStatementIsCancelled", o.testStatements)
	t.Run("DatabaseAccountHasTheHint", o.testDatabaseAccount)
	t.Run("SSHAccount", o.testSSHAccount)
	t.Run("RuleAboutPaths", o.testRuleAboutPaths)
	t.Run("SearchByService", o.testSearchByService)
	t.Run("KillListsGrants", o.testKillListsGrants) // late, because it ends carol's session
	t.Run("ReloadNamesHolders", o.testReloadNamesHolders)
}

func startOffice(t *testing.T) *office {
	o := &office{postgres: peers.Postgres(t), sshd: peers.OpenSSH(t)}
	authorities := t.TempDir()
	for _, name := range []string{"shop", "box"} {
		harness.NewLaptop(t).MustCurfew(t, "authority", "create", filepath.Join(authorities, name))
	}
	services := strings.NewReplacer("GRANT", needsGrant, "ECHO", peers.StartEcho(t), "POSTGRES", o.postgres,
		"SSHD", o.sshd.Addr, "WIKI", startWiki(t), "AUTHORITIES", authorities).Replace(officeServices)

	d := sso.Deploy(t, "  - {name: unused, upstream: '127.0.0.1:1', allow: 'false'}\n", "",
		declared+harness.OwnCluster(t))
	kit.Check(t, d.Provider.SetClaims("alice", oidc.Claims{"preferred_username": "boss"}))
	o.gateway = d.Agent

	token := strings.TrimSpace(o.gateway.MustCurfew(t, "cluster", "token").Stdout)
	o.host = harness.Start(t, harness.Config{Services: services, Extra: harness.OwnCluster(t),
		Args: []string{"--join", token}})
	sso.WaitForText(t, "wiki", func() harness.Result { return o.gateway.Curfew(t, "services") })

	o.alice = sso.SignedIn(t, o.gateway, "alice")
	o.carol = sso.SignedIn(t, o.gateway, "carol")
	return o
}

func (o *office) give(t *testing.T) (id string) {
	t.Helper()
	id = give(t, o.gateway, "alice", time.Hour, o.host)

	t.Cleanup(func() {
		if t.Failed() { // the next checks would fail too
			_, _ = o.gateway.Control.Revoke(context.Background(), api.RevokeRequest{ID: id})
		}
	})
	return id
}

// hint returns the command that alice's refusals must have.
func (o *office) hint() string {
	return "curfew grant alice prod --reason TEXT --agent " + o.gateway.Gateway
}

// start starts a program of alice. Its input begins with a text, and stays open.
func (o *office) start(t *testing.T, input, program string, args ...string) *peers.Process {
	t.Helper()
	cmd := o.alice.Command(t, args...)
	if program != "curfew" {
		cmd = o.alice.Exec(t, peers.Find(t, program), args...)
	}

	stdin := kit.Must(cmd.StdinPipe())(t)
	fmt.Fprint(stdin, input)
	return peers.Start(t, cmd)
}

func prints(t *testing.T, p *peers.Process, want string) *peers.Process {
	t.Helper()
	sso.WaitForText(t, want, func() harness.Result { return harness.Result{Stdout: p.Output()} })
	return p
}

// finalOutput waits for the end of a program.
func finalOutput(t *testing.T, p *peers.Process) string {
	t.Helper()
	select {
	case <-p.Exited():
	case <-time.After(kit.Patience):
		t.Fatalf("the program goes on:\n%s", p.Output())
	}
	return p.Output()
}
