// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

const (
	farRoundTrip = 150 * time.Millisecond
	farRuns      = 5
	uploadBytes  = 32_000_000
)

// BenchmarkFarUser counts the round trips of a user's programs, through Curfew and directly. A count is the least time
// of some runs, less the same on a line without delay, so the machine's load hardly moves it.
func BenchmarkFarUser(b *testing.B) {
	b.Run("ssh", benchmarkFarSSH)
	b.Run("upload", benchmarkFarUpload)

	b.Run("psql", func(b *testing.B) {
		const psql = "PGPASSWORD=" + peers.MariaDBPassword + " psql -X -h {host} -p {port} -U alice shop -c 'SELECT 1'"
		benchmarkFarDatabase(b, "postgres", peers.SecurePostgres(b), psql, "PGSSLMODE=require "+psql)
	})
	b.Run("mariadb", func(b *testing.B) {
		const mariadb = "mariadb --no-defaults -h {host} -P {port} -u alice -p" + peers.MariaDBPassword + " -e 'SELECT 1'"
		benchmarkFarDatabase(b, "mysql", peers.SecureMariaDB(b), mariadb+" --skip-ssl",
			mariadb+" --ssl --skip-ssl-verify-server-cert")
	})

	b.Run("status", func(b *testing.B) {
		u := newFarUser(b, service("echo", peers.StartEcho(b)))
		u.count("trips", "curfew status")

		u.near.up()
		u.far.up()
		u.count("trips-with-up", "curfew status")
	})
	b.Run("login", func(b *testing.B) {
		u := newFarUser(b, service("box", peers.StartEcho(b), "protocol: ssh"))
		u.count("trips-first", "rm -r curfew && curfew login --accept-new "+u.far.site.Gateway)
		u.count("trips", "curfew login")

		u.prepare("curfew ssh-config --install")
		u.count("trips-with-ssh", "curfew login")
	})
}

func benchmarkFarDatabase(b *testing.B, protocol string, db peers.Database, tunnelled, direct string) {
	at := func(address, line string) string {
		host, port, _ := net.SplitHostPort(address)
		return strings.NewReplacer("{host}", host, "{port}", port).Replace(line)
	}
	u := newFarUser(b, service("db", db.Addr, "protocol: "+protocol))

	public := listen(b)
	forwardTo(b, public, db.Addr)
	u.count("trips-direct", at(public.Addr().String(), direct))
	u.countEach("trips", at(u.far.up()["db"], tunnelled), at(u.near.up()["db"], tunnelled))
}

func benchmarkFarSSH(b *testing.B) {
	dir := b.TempDir()
	address := harness.SiteAddress(b)
	kit.Check(b, exec.Command(harness.Program(b), "authority", "create", dir+"/authority").Run())
	kit.Check(b, exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", dir+"/key").Run())
	u := newFarUser(b, service("prod", address, "protocol: ssh", "authority_file: "+dir+"/authority",
		"gateway_addresses: ["+harness.SiteIP(b)+"/32]", "accounts: [{name: root, allow: 'true'}]"))

	var shown struct {
		Parts []struct{ Name, Content string }
	}
	r := u.far.site.MustCurfew(b, "authority", "show", "prod", "--config", u.far.site.ConfigPath(), "-o", "json")
	kit.Check(b, json.Unmarshal([]byte(r.Stdout), &shown))
	for _, part := range shown.Parts {
		if part.Name == "authority" {
			kit.WriteFile(b, dir+"/ca.pub", part.Content)
		}
	}

	kit.Check(b, os.MkdirAll("/run/sshd", 0o755))
	sshd := exec.Command(peers.Find(b, "/usr/sbin/sshd"), "-De", "-f/dev/null", "-h", dir+"/key",
		"-oListenAddress="+address, "-oAuthorizedKeysFile="+dir+"/key.pub", "-oTrustedUserCAKeys="+dir+"/ca.pub",
		"-oStrictModes=no", "-oPidFile=none", "-oSetEnv=HOME="+dir)
	peers.Start(b, sshd).WaitDial(b, address)

	// The default key exchange has the same round trips, but computes for longer than one takes.
	const ssh = "ssh -F config -oBatchMode=yes -oKexAlgorithms=curve25519-sha256 " +
		"-oStrictHostKeyChecking=accept-new -oUserKnownHostsFile=known_hosts "
	u.prepare("curfew ssh-config >config")
	u.count("trips-direct", ssh+"-i "+dir+"/key ssh://root@"+address+" true")
	u.count("trips", ssh+"prod true")
}

// benchmarkFarUpload compares with a server that has the largest window which net/http allows.
func benchmarkFarUpload(b *testing.B) {
	const window = 4<<20 - 1
	config, trust := upstreamTLS(b)
	upstream := listen(b)
	app := &http.Server{TLSConfig: config,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerConnection: window, MaxReceiveBufferPerStream: window},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			n, _ := io.Copy(io.Discard, r.Body)
			fmt.Fprint(w, n)
		})}
	go func() { _ = app.ServeTLS(upstream, "", "") }() // until Close
	defer app.Close()

	l := newFarUser(b, service("app", upstream.Addr().String(), "protocol: http", "host: app.test", trust)).far
	kit.Check(b, os.WriteFile(l.Home+"/file", make([]byte, uploadBytes), 0o600))
	upload := func(address string) {
		l.mustRun(fmt.Sprintf("curl -sSk --http2 --cert curfew/*/cert.pem --key curfew/*/key.pem -T file "+
			"-w ' %%{http_version}' --connect-to ::%s https://app.test/ | grep -x '%d 2'", address, uploadBytes))
	}

	proxied, direct := leastTimes(func() { upload(l.site.Gateway) }, func() { upload(upstream.Addr().String()) })
	b.ReportMetric(uploadBytes/1e6/proxied.Seconds(), "MB/s")
	b.ReportMetric(uploadBytes/1e6/direct.Seconds(), "MB/s-direct")
}

// BenchmarkFarDownload compares a download through a local port with a direct one, on a line with a round trip of
// 300 ms. The server closes right after its last byte.
func BenchmarkFarDownload(b *testing.B) {
	const size = 64_000_000

	upstream := listen(b)
	peers.Serve(b, upstream, func(c net.Conn) {
		_, _ = c.Write(make([]byte, size)) // the reader counts
		c.Close()
	})
	l := newLaptopBehind(b, newSite(b, service("files", upstream.Addr().String()), ""), 300*time.Millisecond)
	port := l.up()["files"]

	download := func(address string) {
		if n, err := io.Copy(io.Discard, l.open(address)); n != size || err != nil {
			b.Fatalf("%s: got %d bytes: %v", address, n, err)
		}
	}
	tunneled, direct := leastTimes(func() { download(port) }, func() { download(upstream.Addr().String()) })

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(size/1e6/tunneled.Seconds(), "MB/s")
	b.ReportMetric(size/1e6/direct.Seconds(), "MB/s-direct")
}

// farUser has a laptop behind a long line, and one behind a line without delay.
type farUser struct {
	b         *testing.B
	far, near *laptop
}

func newFarUser(b *testing.B, services string) *farUser {
	site := newSite(b, services, "")
	b.ReportMetric(0, "ns/op")
	return &farUser{b, newLaptopBehind(b, site, farRoundTrip), newLaptopBehind(b, site, 0)}
}

// newLaptopBehind returns a laptop that can also sign in behind its line. The provider is near to it.
func newLaptopBehind(t testing.TB, site *harness.Agent, roundTrip time.Duration) *laptop {
	l := newLaptop(t, site, netfault.NewLine(t, roundTrip))
	provider := strings.TrimPrefix(l.session.Identity.Issuer, "http://")

	var local net.Listener
	kit.Check(t, l.do(func() (err error) {
		local, err = net.Listen("tcp", provider)
		return err
	}))
	forwardTo(t, local, provider)
	return l
}

func forwardTo(t testing.TB, from net.Listener, target string) {
	peers.Serve(t, from, func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", target)
		if err != nil {
			return
		}

		go func() {
			_, _ = io.Copy(server, client)
			server.Close()
		}()
		_, _ = io.Copy(client, server)
	})
}

func (u *farUser) prepare(line string) {
	u.far.mustRun(line)
	u.near.mustRun(line)
}

func (u *farUser) count(unit, line string) { u.countEach(unit, line, line) }

func (u *farUser) countEach(unit, farLine, nearLine string) {
	far, near := leastTimes(func() { u.far.mustRun(farLine) }, func() { u.near.mustRun(nearLine) })
	u.b.ReportMetric(float64(far-near)/float64(farRoundTrip), unit)
}

// mustRun gives a line to a shell in the laptop's home directory.
func (l *laptop) mustRun(line string) {
	l.t.Helper()
	if r := l.run(l.command("sh", "-c", "cd && "+line)); r.Code != 0 {
		l.t.Fatalf("%s: %+v", line, r)
	}
}

// leastTimes runs two jobs in turns, so that both meet the same load.
func leastTimes(first, second func()) (time.Duration, time.Duration) {
	var times [2][]time.Duration
	for range farRuns {
		for i, job := range []func(){first, second} {
			began := time.Now()
			job()
			times[i] = append(times[i], time.Since(began))
		}
	}
	return slices.Min(times[0]), slices.Min(times[1])
}
