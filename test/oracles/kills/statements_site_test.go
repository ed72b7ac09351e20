// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

const connectorName = "far"

const databaseSettings = `
machines: [{name: jobs, issuer: '%[1]s', audience: gateway, subjects: ['*'], jwks_file: %[2]s/keys}]
webhooks: [{name: siem, token_file: %[2]s/token}]
scim: [{name: hr, issuer: '%[1]s', token_file: %[2]s/token, external_id: subject}]
`

// database is a server, with two direct connections of the judge.
type database struct {
	*dialect
	observer, gatekeeper sqlClient
	server               *peers.Trusting
}

// databaseService is one way to a database.
type databaseService struct {
	*database
	name      string
	upstream  peers.Database // without CA: no TLS
	authority string         // its file; empty: the service has no accounts
	cancelAs  string         // the file of the password, or ""
	pooled    bool
	balanced  bool
	slow      bool
	far       bool      // behind the connector
	listen    [2]string // at each node, unless the service is far
}

func (v *databaseService) hasLogin() bool { return v.authority != "" || v.cancelAs != "" }

func (v *databaseService) isDirect() bool { return !v.pooled && !v.balanced }

// fullName returns the name that clients use.
func (v *databaseService) fullName() string {
	if v.far {
		return v.name + "." + connectorName
	}
	return v.name
}

func (v *databaseService) yaml(node int, allow string) string {
	text := fmt.Sprintf("name: %s, protocol: %s, upstream: %q, allow: '%s'", v.name, v.protocol, v.upstream.Addr, allow)
	if v.far {
		text += ", connectors: {}"
	} else {
		text += fmt.Sprintf(", listen: [%q]", v.listen[node])
	}

	if v.upstream.CA != "" {
		text += fmt.Sprintf(", upstream_tls: {ca: %q, server_name: localhost}", v.upstream.CA)
	}
	if v.authority != "" {
		text += fmt.Sprintf(", authority_file: %q, accounts: [{name: writer, allow: true}]", v.authority)
	}
	if v.cancelAs != "" {
		text += fmt.Sprintf(", cancel_as: {user: %s, password_file: %q}", peers.Canceller.User, v.cancelAs)
	}
	return "  - {" + text + "}\n"
}

// databaseSite has two agents, a connector and the databases, all on the test's host.
type databaseSite struct {
	*site
	dir       string
	echo      string // the upstream of crowdService
	databases []*database
	services  []*databaseService
	configs   [2]harness.Config // without the services
	connector *harness.Connector
	counts    map[string]int
	killedAll time.Time // when the last kill --all was over
}

func startDatabaseSite(t *testing.T) *databaseSite {
	s := &databaseSite{
		site:   &site{Cluster: &harness.Cluster{}, t: t, provider: startProvider(t)},
		dir:    t.TempDir(),
		echo:   startSmallEcho(t),
		counts: map[string]int{},
	}
	s.must(os.WriteFile(filepath.Join(s.dir, "keys"), s.provider.Keys(), 0o600))
	s.must(os.WriteFile(filepath.Join(s.dir, "token"), []byte(bearerToken), 0o600))
	s.startDatabases()
	harness.LengthenLoopback(t, nil, s.secondHops()...)

	for i := range s.configs {
		s.configs[i].Extra = fmt.Sprintf(databaseSettings, machineIssuer, s.dir) + harness.OwnCluster(t)
		config := s.configWith(i, "true")
		if i > 0 {
			config.Args = []string{"--join", s.Token(t)}
		}

		n := &harness.Node{Agent: harness.Start(t, config)}
		n.Args = nil
		s.Nodes = append(s.Nodes, n)
	}
	s.waitJoined()

	s.connector = &harness.Connector{Token: s.Nodes[0].ConnectorToken(t, connectorName), Program: *connectorProgram}
	for _, v := range s.services {
		if v.far && v.authority != "" {
			s.connector.Allow = append(s.connector.Allow, v.upstream.Addr)
		}
	}
	s.connector.Start(t)
	s.waitConnector()
	return s
}

// secondHops returns the addresses that -line spares, so that it lies only once between an agent and a server.
func (s *databaseSite) secondHops() (addresses []string) {
	for _, v := range s.services {
		switch {
		case v.pooled:
			addresses = append(addresses, v.server.AdminAddr)
		case v.far, v.slow, v.balanced:
			addresses = append(addresses, v.upstream.Addr)
		}
	}
	return addresses
}

func (s *databaseSite) configWith(node int, allow string) harness.Config {
	config := s.configs[node]
	config.Services = fmt.Sprintf("  - {name: %s, upstream: %q, allow: true}\n", crowdService, s.echo)
	for _, v := range s.services {
		config.Services += v.yaml(node, allow)
	}
	return config
}

func (s *databaseSite) waitConnector() {
	for _, n := range s.Nodes {
		n.WaitConnector(s.t, connectorName)
	}
}

// startDatabases starts a server for each service with accounts. The other services share these servers.
func (s *databaseSite) startDatabases() {
	for _, place := range []string{"near", "far"} {
		far := place == "far"

		pg := s.add(databaseService{name: "postgres-accounts-" + place, far: far})
		s.startDatabase(pg, postgres, peers.TrustingPostgres)
		s.add(databaseService{name: "postgres-" + place, far: far, database: pg.database,
			upstream: peers.Database{Addr: pg.upstream.Addr}})
		s.add(databaseService{name: "postgres-cancel-as-" + place, far: far, database: pg.database,
			upstream: pg.upstream, cancelAs: peers.Canceller.PasswordFile(s.t)})

		maria := s.add(databaseService{name: "mariadb-accounts-" + place, far: far})
		s.startDatabase(maria, mariadb, peers.TrustingMariaDB)
		s.add(databaseService{name: "mariadb-" + place, far: far, database: maria.database, upstream: maria.upstream})
		s.add(databaseService{name: "mariadb-cancel-as-" + place, far: far, database: maria.database,
			upstream: peers.Database{Addr: maria.upstream.Addr}, cancelAs: peers.Canceller.PasswordFile(s.t)})

		if !far {
			s.addDetours("postgres", pg)
			s.addDetours("mariadb", maria)
			s.addRemote("postgres-regional", pg, 40*time.Millisecond)
			s.addRemote("mariadb-regional", maria, 40*time.Millisecond)
			s.addRemote("postgres-overseas", pg, 250*time.Millisecond)
			s.addRemote("mariadb-overseas", maria, 250*time.Millisecond)
		}
	}

	pooler := s.add(databaseService{name: "pgbouncer-accounts", pooled: true})
	server := s.startDatabase(pooler, postgres, peers.TrustingPgBouncer)
	withPasswords := s.add(databaseService{name: "pgbouncer", pooled: true, database: pooler.database,
		upstream: peers.PgBouncer(s.t, peers.Database{Addr: server.AdminAddr})})
	s.add(databaseService{name: "pgbouncer-cancel-as", pooled: true, database: pooler.database,
		upstream: withPasswords.upstream, cancelAs: peers.Canceller.PasswordFile(s.t)})
}

// addDetours adds two services without a login: over a slow line, and behind a balancer.
func (s *databaseSite) addDetours(name string, to *databaseService) {
	slow := to.upstream
	slow.Addr = peers.SlowLine(s.t, slow.Addr, 80*time.Millisecond)
	s.add(databaseService{name: name + "-slow", slow: true, database: to.database, upstream: slow})

	s.add(databaseService{name: name + "-balancer", balanced: true, database: to.database,
		upstream: peers.Database{Addr: peers.Balancer(s.t, to.upstream.Addr)}})
}

func (s *databaseSite) add(v databaseService) *databaseService {
	if !harness.TestsThisTree() && v.cancelAs != "" && v.dialect == postgres { // earlier releases refuse that
		v.cancelAs = ""
	}
	for i := range v.listen {
		v.listen[i] = fmt.Sprint("127.0.0.1:", peers.FreePort(s.t))
	}
	s.services = append(s.services, &v)
	return &v
}

// startDatabase gives a service an authority, and a server that trusts it.
func (s *databaseSite) startDatabase(v *databaseService, d *dialect,
	start func(testing.TB, peers.Show) *peers.Trusting) *peers.Trusting {
	v.database = &database{dialect: d}
	v.authority = filepath.Join(s.dir, v.name+".authority")
	server := start(s.t, func(path string, flags ...string) peers.Parts { return s.createAuthority(v, path, flags) })
	v.upstream = server.Database
	v.server = server
	s.connectJudge(v.database)

	s.ask(v.observer, slices.Concat(tables, d.schema)...)
	s.databases = append(s.databases, v.database)
	return server
}

// connectJudge waits until the server takes logins.
func (s *databaseSite) connectJudge(db *database) {
	for _, client := range []*sqlClient{&db.observer, &db.gatekeeper} {
		harness.Eventually(s.t, "the judge's login", func() error {
			conn, err := harness.DialNear(db.server.AdminAddr)
			s.must(err)
			s.t.Cleanup(func() { conn.Close() })

			*client, err = db.logIn(s.t.Context(), conn, peers.Admin, nil)
			return err
		})
	}
}

const configForShow = `listen: ["127.0.0.1:8443"]
url: https://127.0.0.1:8443
user: nobody
cluster: {listen: "127.0.0.1:7946"}
services:
  - {name: %s, protocol: %s, %s, upstream: "127.0.0.1:1", upstream_tls: {server_name: localhost},
     allow: true, authority_file: %q, accounts: [{name: writer, allow: true}]}
`

// createAuthority returns what "curfew authority show" prints for a server that has the authority at path.
func (s *databaseSite) createAuthority(v *databaseService, path string, flags []string) peers.Parts {
	offline := harness.NewLaptop(s.t)
	offline.Program = harness.Binary(s.t) // the servers need the steps of this release
	offline.MustCurfew(s.t, "authority", "create", v.authority)

	way := `listen: ["127.0.0.1:8444"]`
	if v.far {
		way = "connectors: {}"
	}
	config := filepath.Join(s.dir, "show.yaml")
	s.must(os.WriteFile(config, fmt.Appendf(nil, configForShow, v.name, v.protocol, way, v.authority), 0o600))

	var shown struct {
		Parts []struct{ Name, Content string }
	}
	args := []string{"authority", "show", v.fullName(), "--config", config, "--path", path, "-o", "json"}
	res := offline.MustCurfew(s.t, append(args, flags...)...)
	s.must(json.Unmarshal([]byte(res.Stdout), &shown))

	parts := peers.Parts{}
	for _, part := range shown.Parts {
		parts[part.Name] = part.Content
	}
	return parts
}

// ask runs statements one by one, and returns the last answer.
func (s *databaseSite) ask(client sqlClient, statements ...string) (value string) {
	s.t.Helper()
	for _, statement := range statements {
		var err error
		if value, err = client(statement); err != nil {
			s.t.Fatalf("%s: %v", statement, err)
		}
	}
	return value
}
