// SPDX-License-Identifier: Apache-2.0

package client

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

// accessOf returns how the user of "My Files" reaches a service of the agent at db.example.com.
func accessOf(t *testing.T, s api.Service, up *Up) *Access {
	t.Helper()
	addr, err := ParseAddress("db.example.com")
	if err != nil {
		t.Fatal(err)
	}
	store := OpenStore(filepath.Join(t.TempDir(), "My Files"), addr)
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	if err := store.writeJSON(agentFile, known{Address: addr}); err != nil {
		t.Fatal(err)
	}
	if err := store.SaveLogin(key, api.Session{}); err != nil {
		t.Fatal(err)
	}
	if err := store.write(CAFile, nil); err != nil {
		t.Fatal(err)
	}
	a := (&Agent{Address: addr, Store: store}).Access([]api.Service{s}, up)[0]
	for i := range a.Ways { // independent of the directory
		a.Ways[i].Line = strings.ReplaceAll(a.Ways[i].Line, filepath.ToSlash(store.dir), "DIR")
	}
	return &a
}

func TestWays(t *testing.T) {
	t.Setenv("PGDATABASE", "")
	up := &Up{Agent: Address{host: "db.example.com", port: DefaultPort}, Services: map[string]string{"x": "127.0.0.1:23456"}}
	other := &Up{Agent: Address{host: "other.example.com", port: DefaultPort}, Services: up.Services}
	for name, tc := range map[string]struct {
		service api.Service
		up      *Up
		want    string
	}{
		"postgres": {api.Service{Protocol: "postgres", Address: ":5432"}, up, `psql "host=127.0.0.1 port=23456 sslmode=disable dbname=postgres"
jdbc:postgresql://127.0.0.1:23456/postgres?sslmode=disable
psql "host=db.example.com port=5432 channel_binding=disable sslmode=verify-full sslcert='DIR/cert.pem' sslkey='DIR/key.pem' sslrootcert='DIR/ca.pem' dbname=postgres"
`},
		"postgres by name": {api.Service{Protocol: "postgres"}, nil, `curfew connect x -- psql "host={host} port={port} sslmode=disable dbname=postgres"`},
		"up of another":    {api.Service{Protocol: "postgres"}, other, `curfew connect x -- psql "host={host} port={port} sslmode=disable dbname=postgres"`},
		"mysql": {api.Service{Protocol: "mysql", Address: ":3306"}, nil,
			`mariadb --host=db.example.com --port=3306 "--ssl-cert=DIR/cert.pem" "--ssl-key=DIR/key.pem" "--ssl-ca=DIR/ca.pem" --ssl-verify-server-cert` + "\njdbc:mariadb://db.example.com:3306/?useSsl=true&sslMode=verify-full&"},
		"redis":        {api.Service{Protocol: "redis"}, up, "redis-cli -h 127.0.0.1 -p 23456\nredis://127.0.0.1:23456\ncurfew connect x -- redis-cli -h \"{host}\" -p \"{port}\"\n"},
		"mongodb":      {api.Service{Protocol: "mongodb", Address: ":27017"}, up, `mongosh "mongodb://127.0.0.1:23456/?directConnection=true"`},
		"redis direct": {api.Service{Protocol: "redis", Address: ":6379"}, nil, `redis-cli -h db.example.com -p 6379 --tls --cert "DIR/cert.pem" --key "DIR/key.pem" --cacert "DIR/ca.pem"`},
		"ssh":          {api.Service{Protocol: "ssh"}, nil, `ssh -o ProxyCommand="curfew connect --stdio x" x`},
		"web":          {api.Service{Protocol: "http", Host: "wiki.example.com"}, up, "https://wiki.example.com:8443/"},
		"web, 443":     {api.Service{Protocol: "http", Host: "wiki.example.com", Address: ":443"}, nil, "https://wiki.example.com/"},
		"step-up":      {api.Service{Protocol: "postgres", Missing: "mfa"}, up, "curfew login --service x"},
		"postgres account": {api.Service{Protocol: "postgres", Accounts: &[]string{"-c", "$(id)", "a b"}}, up,
			`psql "host=127.0.0.1 port=23456 sslmode=disable dbname=postgres" -U "a b"` + "\njdbc:postgresql://127.0.0.1:23456/postgres?sslmode=disable&user=a+b\n"},
		"mysql account": {api.Service{Protocol: "mysql", Accounts: &[]string{"reader"}}, nil,
			`curfew connect x -- mariadb "--host={host}" "--port={port}" --skip-ssl -u reader` + "\n"},
		"ssh account":     {api.Service{Protocol: "ssh", Accounts: &[]string{"deploy"}}, up, "ssh deploy@x\n"},
		"hostile account": {api.Service{Protocol: "ssh", Accounts: &[]string{"-oProxyCommand=id", "a\n"}}, up, "ssh x\n"},
		"newer agent":     {api.Service{Protocol: "cassandra"}, up, "127.0.0.1:23456\ncurfew connect x\n"},
	} {
		tc.service.Name = "x"
		var got strings.Builder
		for _, w := range accessOf(t, tc.service, tc.up).Ways {
			got.WriteString(w.Line + "\n")
		}
		if !strings.HasPrefix(got.String(), tc.want) {
			t.Errorf("%s:\n%swant\n%s", name, &got, tc.want)
		}
	}
}

// PostgreSQL's driver decodes the values in a URL, and MariaDB's does not.
func TestJDBCURLsSuitTheirDrivers(t *testing.T) {
	for protocol, want := range map[string][]string{
		"postgres": {"/My+Files/", "&user=ren%C3%A9%2B1%40corp"},
		"mysql":    {"keyStore=DIR/client.p12&", "&user=rené+1@corp"},
	} {
		service := api.Service{Name: "x", Protocol: protocol, Address: ":1", Accounts: &[]string{"rené+1@corp"}}
		ways := accessOf(t, service, nil).Ways
		url := ways[slices.IndexFunc(ways, func(w Way) bool { return w.Program == "JDBC" })].Line

		for _, part := range want {
			if !strings.Contains(url, part) {
				t.Errorf("%s lacks %s", url, part)
			}
		}
	}
}

func TestQuote(t *testing.T) {
	for _, s := range []string{"plain", "", "two words", `"double" 'single'`, "$HOME `id` \\ \\\\", "a;b&c|d", "~", "*"} {
		out, err := exec.Command("sh", "-c", "printf %s "+Quote(s)).Output()
		if err != nil || string(out) != s {
			t.Errorf("%q: the shell reads %q from %s: %v", s, out, Quote(s), err)
		}
	}
}

// The variables select the local port if there is one.
func TestEnv(t *testing.T) {
	up := &Up{Agent: Address{host: "db.example.com", port: DefaultPort}, Services: map[string]string{"x": "127.0.0.1:23456"}}
	for protocol, want := range map[string]string{
		"postgres": "PGHOST=127.0.0.1 PGPORT=23456 PGSSLMODE=disable CURFEW_HOST=127.0.0.1 CURFEW_PORT=23456 ",
		"mysql":    "MYSQL_HOST=127.0.0.1 MYSQL_TCP_PORT=23456 CURFEW_HOST=127.0.0.1 CURFEW_PORT=23456 ",
		"redis":    "REDIS_URL=redis://127.0.0.1:23456 CURFEW_HOST=127.0.0.1 CURFEW_PORT=23456 ",
		"mongodb":  "MONGODB_URI=mongodb://127.0.0.1:23456/?directConnection=true CURFEW_HOST=127.0.0.1 CURFEW_PORT=23456 ",
		"tcp":      "CURFEW_HOST=127.0.0.1 CURFEW_PORT=23456 ",
	} {
		vars, err := accessOf(t, api.Service{Name: "x", Protocol: protocol, Address: ":1"}, up).Env()
		var got strings.Builder
		for _, v := range vars {
			got.WriteString(v.Name + "=" + v.Value + " ")
		}
		if err != nil || got.String() != want {
			t.Errorf("%s: %s, %v; want %s", protocol, &got, err, want)
		}
	}
}

// Users give the names of services to shells and to ssh. A hostile agent must not start programs with them.
func TestHostileNamesOfServices(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	for _, tc := range []struct {
		service api.Service
		good    bool
	}{
		{api.Service{Name: "db-1", Address: "[fe80::1]:5432"}, true},
		{api.Service{Name: "wiki", Host: "wiki.example.com", Address: ":443"}, true},
		{api.Service{Name: "x;reboot", Protocol: "ssh"}, false},
		{api.Service{Name: "*", Protocol: "ssh"}, false},
		{api.Service{Name: "--config=x"}, false},
		{api.Service{Name: "x\n"}, false},
		{api.Service{Name: "wiki", Host: "$(reboot)"}, false},
		{api.Service{Name: "cache", Protocol: "redis", Address: "`reboot`:6379"}, false},
	} {
		a.mu.Lock()
		a.services = []api.Service{tc.service}
		a.mu.Unlock()
		signedIn, err := agent.SignedIn()
		if err != nil {
			t.Fatal(err)
		}
		if list, err := signedIn.Services(t.Context()); (err == nil) != tc.good {
			t.Errorf("%+v: %v, %v", tc.service, list, err)
		}
	}
}

func TestEnvKeepsTheUsersChoiceAmongAccounts(t *testing.T) {
	service := api.Service{Name: "x", Protocol: "postgres", Address: ":1", Accounts: &[]string{"reader", "owner"}}
	for _, c := range []struct{ user, database, wantUser, wantDatabase string }{
		{"", "", "reader", "postgres"},
		{"owner", "shop", "owner", "shop"},
		{"alice", "", "reader", "postgres"},
	} {
		t.Setenv("PGUSER", c.user)
		t.Setenv("PGDATABASE", c.database)
		vars, err := accessOf(t, service, nil).Env()
		if !slices.Contains(vars, Variable{"PGUSER", c.wantUser}) ||
			!slices.Contains(vars, Variable{"PGDATABASE", c.wantDatabase}) {
			t.Errorf("%+v: %v, %v", c, vars, err)
		}
	}
}
