// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// desk is an agent with services that real clients use. Each has an address of its own.
type desk struct {
	*harness.Agent
	db, shop, cache, web string
	store                string // like shop, with MySQL's own server; empty if that is not installed
	postgres             string // behind db
	ssh                  *peers.SSH
	issuer               *harness.Issuer
}

func newDesk(t *testing.T) *desk {
	t.Helper()
	peers.InstallNPM(t, "programs")
	at := func() string { return fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t)) }
	d := &desk{db: at(), shop: at(), cache: at(), web: at(), ssh: peers.OpenSSH(t), issuer: harness.NewIssuer(t)}
	d.postgres = peers.Postgres(t)
	cancelAs := fmt.Sprintf("cancel_as: {user: %s, password_file: %q}", peers.Alice.User, peers.Alice.PasswordFile(t))
	store := ""
	if server := peers.MySQL(t); server != "" {
		d.store = at()
		store = fmt.Sprintf("  - {name: store, listen: [%q], protocol: mysql, upstream: %q, allow: 'true', %s}\n", d.store, server, cancelAs)
	}
	d.Agent = harness.Start(t, harness.Config{Services: store + fmt.Sprintf(`  - {name: db, listen: [%q], protocol: postgres, upstream: %q, allow: 'true'}
  - {name: shop, listen: [%q], protocol: mysql, upstream: %q, allow: 'true', %s}
  - {name: cache, listen: [%q], protocol: redis, upstream: %q, allow: 'true'}
  - {name: live, listen: [%q], protocol: http, host: live.curfew.test, upstream: %q, allow: 'true'}
  - {name: shell, protocol: ssh, upstream: %q, allow: 'true'}
`, d.db, d.postgres, d.shop, peers.MariaDB(t), cancelAs, d.cache, peers.Redis(t), d.web, startWebsocket(t), d.ssh.Addr),
		Extra: harness.SlowHandshakes + d.issuer.YAML()})
	return d
}

// startWebsocket starts an application with one page. It sends one message on each websocket.
func startWebsocket(t *testing.T) string {
	t.Helper()
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			fmt.Fprint(w, `<!doctype html><a id="next" href="/next">next</a>`)
			return
		}
		ws, err := websocket.Accept(w, r, nil)
		if err != nil {
			return
		}
		_ = ws.Write(context.Background(), websocket.MessageText, []byte("hello")) // the read fails, too
		_, _, _ = ws.Read(context.Background())                                    // until the end
	})}
	go func() { _ = server.Serve(l) }() // until Close
	t.Cleanup(func() { server.Close() })
	return l.Addr().String()
}

func (d *desk) psql(u *user) string {
	host, port, _ := net.SplitHostPort(d.db)
	return fmt.Sprintf("psql -X 'host=%s port=%s user=postgres sslmode=verify-ca sslcert=%s sslkey=%s sslrootcert=%s'", host, port, u.files.Cert, u.files.Key, u.files.CA)
}

func (d *desk) psycopg2(u *user) string {
	peers.Need(u.t, "/usr/lib/python3/dist-packages/psycopg2")
	return "/usr/bin/python3 programs/client.py psycopg2 " + u.arguments(d.db)
}

func (d *desk) pgbench(u *user) string {
	host, port, _ := net.SplitHostPort(d.db)
	return fmt.Sprintf("echo 'select 1;' >/tmp/%[1]s.sql; PGSSLMODE=verify-ca PGSSLCERT=%[2]s PGSSLKEY=%[3]s PGSSLROOTCERT=%[4]s %[5]s -n -P 1 -T 600 -R 100 -f /tmp/%[1]s.sql -h %[6]s -p %[7]s -U postgres postgres; rm /tmp/%[1]s.sql",
		u.session.ID, u.files.Cert, u.files.Key, u.files.CA, "$(command -v pgbench || ls /usr/lib/postgresql/*/bin/pgbench | tail -1)", host, port)
}

func (d *desk) mariadb(u *user) string { return d.mariadbAt(u, d.shop) }

func (d *desk) mariadbAt(u *user, addr string) string {
	host, port, _ := net.SplitHostPort(addr)
	return fmt.Sprintf("mariadb --no-defaults -h %s -P %s -u alice -p%s --ssl-cert=%s --ssl-key=%s --ssl-ca=%s shop", host, port, peers.MariaDBPassword, u.files.Cert, u.files.Key, u.files.CA)
}

// mysql runs MySQL's own client.
func (d *desk) mysql(u *user) string {
	peers.NeedMySQL(u.t)
	host, port, _ := net.SplitHostPort(d.store)
	return fmt.Sprintf("%s/mysql --no-defaults -h %s -P %s -u alice -p%s --ssl-mode=VERIFY_CA --ssl-cert=%s --ssl-key=%s --ssl-ca=%s shop",
		peers.MySQLPrograms, host, port, peers.MariaDBPassword, u.files.Cert, u.files.Key, u.files.CA)
}

func (d *desk) redis(u *user) string {
	host, port, _ := net.SplitHostPort(d.cache)
	return fmt.Sprintf("redis-cli -h %s -p %s --tls --cert %s --key %s --cacert %s", host, port, u.files.Cert, u.files.Key, u.files.CA)
}

// login signs the user in with the curfew command.
func (u *user) login() {
	subject := fmt.Sprintf("alice-%.6x", sha256.Sum256([]byte(u.Home))) // a kill voids its subject's earlier tokens
	u.session.ID = u.SignInWithToken(u.t, u.desk.Gateway, u.desk.issuer.Token(u.t, subject, nil)).ID
}

// throughUp runs a command with the variables for a local port of "curfew up".
func throughUp(service, command string) func(*user) string {
	return func(u *user) string {
		u.login()
		u.up = openTerminal(u.t, u.Laptop, "exec curfew up --foreground")
		u.up.wait(u.t, 0, "ADDRESS")
		return fmt.Sprintf(`eval "$(curfew env %s)" && %s`, service, command)
	}
}

// ssh and scp reach their server through "curfew connect".
func (d *desk) secureShell(u *user) string {
	u.login()
	return "ssh " + d.sshOptions() + " " + d.ssh.Host() + " 'echo ready; sleep 600'"
}

func (d *desk) secureCopy(u *user) string {
	u.login()
	big := filepath.Join(filepath.Dir(u.files.Key), "big")
	return fmt.Sprintf("truncate -s 1T %s; scp -l 8000 %s %s:%s /dev/null", big, d.sshOptions(), d.ssh.Host(), big)
}

func (d *desk) sshOptions() string {
	var quoted []string
	for _, o := range d.ssh.Options([]string{d.Program, "connect", "--stdio", "shell"}) {
		quoted = append(quoted, "'"+o+"'")
	}
	return strings.Join(quoted, " ")
}

// java runs a program with the drivers and the pool from Debian's packages.
const java = "java -XX:TieredStopAtLevel=1 " + // it starts faster
	"-cp /usr/share/java/postgresql.jar:/usr/share/java/mariadb-java-client.jar:/usr/share/java/HikariCP.jar:/usr/share/java/slf4j-api.jar:/usr/share/java/slf4j-nop.jar programs/Client.java "

func (d *desk) jdbcPostgres(u *user) string {
	peers.Need(u.t, "java", "/usr/share/java/HikariCP.jar", "/usr/share/java/postgresql.jar")
	return java + fmt.Sprintf("'jdbc:postgresql://%s/postgres?user=postgres&sslmode=verify-ca&sslcert=%s&sslkey=%s&sslrootcert=%s'", d.db, u.files.Cert, u.file("key.pk8"), u.files.CA)
}

func (d *desk) jdbcMariaDB(u *user) string {
	peers.Need(u.t, "java", "/usr/share/java/HikariCP.jar", "/usr/share/java/mariadb-java-client.jar")
	return java + fmt.Sprintf("'jdbc:mariadb://%s/shop?user=alice&password=%s&useSsl=true&serverSslCert=%s&keyStore=%s&keyStorePassword=changeit&keyStoreType=pkcs12'",
		d.shop, peers.MariaDBPassword, u.files.CA, u.file("client.p12"))
}
