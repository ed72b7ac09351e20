// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

const addressesGuide = "docs/guides/addresses.md"

// The addresses of the services echo and oracle.
const (
	echoName   = "echo.internal:7"
	echoIP     = "10.90.0.7:7"
	oracleName = "oracle.internal:9"
	oracleIP   = "10.90.0.9:9"
)

// estate has the servers, the agent and the workstation that all steps of TestRealAddresses share.
type estate struct {
	*workstation
	test        *testing.T // it ends what outlives a step
	site        *harness.Agent
	aliceUp     *peers.Process
	mongo       []*peers.Process
	redisMaster *peers.Process
	oracle      *net.TCPListener
	besideAgent string // the address of a server on the agent's host, with the agent's name
	more        string // the services that the guide does not have
}

func TestRealAddresses(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	e := newEstate(t)
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"GuideIsTrue", e.followGuide},
		{"BadEntriesAreRefused", e.refuseBadEntries},
		{"StatusNamesNewServices", e.addServices},
		{"AgentOnItsDatabasesHostStaysReachable", e.reachAgentAndNeighbour},
		{"SameAsADirectConnection", e.playScripts},
		{"OneSourcePortReachesAllAddresses", e.shareSourcePort},
		{"EachUserHasOwnAddresses", e.keepUsersApart},
		{"ChangeOfNetworkEndsConnections", e.changeNetwork},
		{"EarlierRoutingRuleCutsNothing", e.addEarlierRule},
		{"DirectConnectionGoesOn", e.keepDirectConnection},
		{"LostRoutingRulesAreNamed", e.loseRoutingRules},
		{"HostsFileIsRestored", e.restoreHosts},
		{"ClientsWorkUnchanged", e.useClients},
		{"WritesGoOnAfterFailovers", e.failOver},
		{"KillEndsAllConnections", e.kill},
		{"LocalServerGetsNothing", e.runLocalServer},
		{"OldRuleLeadsToNoOtherService", e.swapPorts},
		{"ClientsFailAfterRemove", e.remove},
	} {
		if !t.Run(step.name, step.run) { // each builds on those before
			return
		}
	}
}

func newEstate(t *testing.T) *estate {
	kit.SkipIfShort(t, "needs the kernel's enforcement")
	kit.Need(t, kit.Kernel)
	peers.Need(t, "curl")
	e := &estate{test: t, mongo: startReplicaSet(t), oracle: listen(t)}

	https, ca := startHTTPS(t)
	echoServer := startEcho(t)
	e.besideAgent = strings.Replace(echoServer, harness.SiteIP(t), agentName, 1)
	e.more, e.redisMaster = startRedisServers(t)
	e.more += service("wiki", https, knownAs("wiki.internal:443")) +
		service("echo", echoServer, knownAs(echoName, echoIP, e.besideAgent)) +
		service("oracle", e.oracle.Addr().String(), knownAs(oracleName, oracleIP))

	adapt := strings.NewReplacer("services:\n", "", "10.0.0.", "127.0.1.", `"ops" in identity.groups`, "true")
	services := adapt.Replace(kit.ManualBlocks(t, addressesGuide, "Configure the services", "yaml")[0])
	e.site = newNamedSite(t, agentName, services, harness.OwnCluster(t))
	e.workstation = newWorkstation(t, e.site)
	shutOut(t, e.workstation, echoServer)

	certificate, err := os.ReadFile(ca)
	kit.Check(t, errors.Join(err, os.WriteFile(e.path("/run/ca.pem"), certificate, 0o644)))
	e.signIn(t, aliceID)
	e.expect(t, aliceID, "curfew addresses --install --yes", 1, "start it: curfew up")
	e.aliceUp = e.up(t, aliceID)

	initiateReplicaSet(t, e.mongo)
	return e
}

var localPort = regexp.MustCompile(` 2\d{4} `)

// expectShown runs the command of a section of the guide. The terminal would show the answer, and there is no systemd.
func (e *estate) expectShown(t *testing.T, heading string) {
	t.Helper()
	command, shown, _ := strings.Cut(kit.ManualBlocks(t, addressesGuide, heading, "console")[0], "\n")
	got := e.expect(t, aliceID, "echo yes | "+strings.TrimPrefix(command, "$ "), 0)

	got = regexp.MustCompile(`note: this system doesn't use systemd.*rules.nft\n`).ReplaceAllString(got, "yes\n")
	if !kit.IsShown(shown, got, localPort) {
		t.Errorf("the guide shows\n%s\nbut the output is\n%s", shown, got)
	}
}

func (e *estate) expectNothingInstalled(t *testing.T) {
	t.Helper()
	left := e.expect(t, rootID, "nft list ruleset; ls -A /etc | grep curfew-; "+
		"{ ip rule; ip route show table all; } | grep -e 12764 -e "+routedSource+"; true", 0)
	if hosts := e.hosts(t); hosts != usualHosts || left != "" {
		t.Fatalf("the hosts file is %q, and this is left: %s", hosts, left)
	}
}

func (e *estate) expectNoWarning(t *testing.T) {
	t.Helper()
	out := e.expect(t, aliceID, "curfew status 2>&1 >/dev/null && curfew up 2>&1 >/dev/null", 0)
	if out != "curfew up is already running\n" {
		t.Fatal(out)
	}
}

func (e *estate) followGuide(t *testing.T) {
	e.expect(t, aliceID, "echo | curfew addresses --install", 1, "nothing was installed")
	e.expect(t, aliceID, "curfew addresses --install </dev/null", 1, "--yes")
	e.expect(t, aliceID, "curfew addresses --install --dry-run", 0, "addresses to install: 3")
	e.expect(t, aliceID, "PATH=/run/bin curfew addresses --install --yes", 1, "sudo is not installed", "--install --user 5001")
	e.expectNothingInstalled(t)

	e.expectShown(t, "Install the addresses")
	log := e.aliceUp.Output()
	e.expectNoWarning(t)

	e.expect(t, rootID, "nft flush ruleset", 0)
	e.expectShown(t, "Keep them up to date")
	e.expect(t, aliceID, "curfew up", 0, "are missing")
	e.expect(t, rootID, "nft -f /etc/curfew-addresses/rules.nft", 0) // as at boot
	e.expectNoWarning(t)

	var trail string // the record of the configuration names the service in any case
	for _, action := range []string{"connection", "close", "refusal"} {
		trail += e.site.MustCurfew(t, "audit", "--action", action, "-o", "json").Stdout
	}
	if strings.Contains(trail, "mongo1") || e.aliceUp.Output() != log {
		t.Errorf("the tests of the rules have left traces:\n%s\n%s", trail, e.aliceUp.Output())
	}

	e.expectShown(t, "Remove the addresses")
	e.expectNothingInstalled(t)
}

// reload adds services to the agent's file. A refused file is restored.
func (e *estate) reload(t *testing.T, services string) harness.Result {
	before, err := os.ReadFile(e.site.ConfigPath())
	kit.Check(t, errors.Join(err, os.WriteFile(e.site.ConfigPath(), append(slices.Clone(before), services...), 0o600)))

	r := e.site.Curfew(t, "reload")
	if r.Code != 0 {
		kit.Check(t, os.WriteFile(e.site.ConfigPath(), before, 0o600))
	}
	return r
}

func (e *estate) refuseBadEntries(t *testing.T) {
	bad := []string{"mongo1.internal:27017", "localhost:1", "a b:1", `a\nb:1`} // the first is a duplicate
	r := e.reload(t, service("bad", "127.0.0.1:1", knownAs(bad...)))

	for i, entry := range bad {
		if !strings.Contains(r.Stderr, fmt.Sprintf("services[3].known_as[%d]: ", i)) {
			t.Errorf("the agent accepts %s: %+v", entry, r)
		}

		redirect := `{"known_as": "%s", "service": "a", "local_port": 1}`
		plan := fmt.Sprintf(`{"agent": "a:1", "redirects": [`+redirect+", "+redirect+"]}", bad[0], entry)
		e.expect(t, aliceID, "printf %s '"+plan+"' | sudo curfew addresses --apply", 1, "error: ", entry)
	}
	e.expectNothingInstalled(t)
}

func (e *estate) addServices(t *testing.T) {
	e.expect(t, aliceID, "curfew addresses --install --yes", 0)
	if r := e.reload(t, e.more); r.Code != 0 {
		t.Fatalf("%+v", r)
	}
	e.expect(t, aliceID, "curfew status", 0, "the addresses for echo, master, oracle, ", "aren't installed yet")

	out := e.expect(t, aliceID, "echo yes | sudo curfew addresses --install", 0,
		"This hides the same port on any device at 10.90.0.7.")
	_, question, asked := strings.Cut(out, "Your connections to these addresses")
	if !asked || strings.Contains(question, "mongo1.internal:27017") {
		t.Errorf("the question has an address that is installed:\n%s", out)
	}
	if owned := e.expect(t, rootID, "find /run/5001 -user root", 0); owned != "" {
		t.Errorf("root has written %s", owned)
	}
	e.expectNoWarning(t)
}

func (e *estate) reachAgentAndNeighbour(t *testing.T) {
	address := strings.Replace(e.besideAgent, agentName, harness.SiteIP(t), 1)
	kit.Check(t, e.echo(t, aliceID, address))
	if !e.isRefused(t, bobID, address) || strings.Contains(e.hosts(t), agentName) {
		t.Errorf("there is a direct way, or the agent's name is hidden:\n%s", e.hosts(t))
	}
	e.expect(t, aliceID, "curfew status", 0, "alice")
}

// playScripts plays one script with each ending at each address. It leaves out those that take long.
func (e *estate) playScripts(t *testing.T) {
	l := &lane{laptop: &laptop{t: t, line: e.line}, upstream: e.oracle}
	isSlow := func(s step) bool { return s.action == outage || s.action == slowDown || s.action == sleep }
	seed := harness.Seed()

	for _, address := range []string{e.resolve(t, oracleName), oracleIP} {
		redirected := func(*lane, script) (stream, error) {
			tcp, err := e.dial(aliceID, net.Dialer{}, address)
			return socket{tcp, tcp}, err
		}

		for played := map[string]bool{}; len(played) < 6; seed++ {
			s := newScript(seed)
			if played[s.ending] || slices.ContainsFunc(slices.Concat(s.steps[:]...), isSlow) {
				continue
			}
			played[s.ending] = true

			want, _ := l.play(s, direct, nil)
			if got, errs := l.play(s, redirected, nil); got != want || got[client].Hung || got[server].Hung {
				t.Fatalf("%s, seed %d, %s: have %+v, and directly %+v: %v", address, seed, s.ending, got, want, errs)
			}
		}
	}
}

// addressList is a part of the JSON of curfew addresses.
type addressList struct {
	Addresses []struct {
		Service string
		Port    int `json:"local_port"`
	}
}

func (e *estate) portOf(t *testing.T, service string) int {
	var list addressList
	kit.Check(t, json.Unmarshal([]byte(e.expect(t, aliceID, "curfew addresses -o json", 0)), &list))
	for _, a := range list.Addresses {
		if a.Service == service {
			return a.Port
		}
	}
	t.Fatalf("%s is not in %+v", service, list)
	return 0
}

// The kernel gives one source port to connections with different destinations. Redirects must keep them apart.
func (e *estate) shareSourcePort(t *testing.T) {
	reuse := func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) })
	}
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{Port: 31000}, Control: reuse}

	for _, address := range []string{e.resolve(t, echoName), fmt.Sprint("127.0.0.1:", e.portOf(t, "echo")), echoIP,
		strings.Replace(e.besideAgent, agentName, harness.SiteIP(t), 1)} {
		conn := kit.Must(e.dial(aliceID, dialer, address))(t)
		defer conn.Close()
		if err := probe.Echo(conn); err != nil {
			t.Errorf("%s: %v", address, err)
		}
	}
}

func (e *estate) keepUsersApart(t *testing.T) {
	expectRefused := func() {
		t.Helper()
		for _, address := range []string{echoName, echoIP, fmt.Sprint("127.0.0.1:", e.portOf(t, "echo"))} {
			kit.Check(t, e.echo(t, aliceID, address))
			if !e.isRefused(t, bobID, address) || !e.isRefused(t, rootID, address) {
				t.Errorf("another user gets through at %s", address)
			}
		}
	}
	expectRefused()

	held := e.openBoth(t, aliceID)
	e.expect(t, bobID, "sudo curfew addresses --install", 1, "curfew login")
	e.signIn(t, bobID)
	e.up(t, bobID)
	e.expect(t, rootID, "XDG_CONFIG_HOME=/root curfew addresses --install --yes --user user5002", 0)
	kit.Check(t, errors.Join(e.echo(t, bobID, echoName), e.echo(t, bobID, echoIP), e.echo(t, aliceID, echoName)))

	removed := e.openBoth(t, bobID)
	e.expect(t, bobID, "sudo curfew addresses --remove", 0, "removed "+echoName)
	expectResets(t, removed)
	expectRefused()
	kit.Check(t, errors.Join(probe.Echo(held[0]), probe.Echo(held[1])))
}

// killingNFT stands for an interruption right after the rules have changed.
const killingNFT = `cp /usr/sbin/nft /run/real-nft
printf '#!/bin/sh\n/run/real-nft "$@"\nkill -9 $PPID\n' >/run/killing-nft
chmod +x /run/killing-nft
mount --bind /run/killing-nft /usr/sbin/nft`

func (e *estate) restoreHosts(t *testing.T) {
	const install, remove = "curfew addresses --install --yes", "curfew addresses --remove"
	interrupt := func(command string) {
		e.expect(t, rootID, killingNFT, 0)
		e.expect(t, aliceID, command, 1, "the step that runs as root failed")
		e.expect(t, rootID, "umount /usr/sbin/nft", 0)
		if hosts := e.hosts(t); hosts != usualHosts {
			t.Fatalf("after an interruption of %s, the hosts file is %q", command, hosts)
		}
	}

	installed := e.hosts(t)
	interrupt(remove)
	e.expect(t, aliceID, "curfew status", 0, "are missing")
	e.expect(t, aliceID, remove, 0)
	e.expectNothingInstalled(t)

	interrupt(install)
	e.expect(t, aliceID, remove, 0, "removed leftovers from an earlier installation")
	e.expectNothingInstalled(t)

	// From here on, the file is a mount point, as in a container.
	e.expect(t, rootID, "cp /etc/hosts /run/hosts && mount --bind /run/hosts /etc/hosts", 0)
	for range 2 {
		e.expect(t, aliceID, "umask 077; "+install, 0)
		if hosts := e.hosts(t); hosts != installed {
			t.Fatalf("the hosts file is\n%s\nand was\n%s", hosts, installed)
		}
	}
	e.expectNoWarning(t)
}

func python(program string) string { return "/usr/bin/python3 -u - <<'EOF'\n" + program + "\nEOF" }

const (
	clusterClient = `import redis
cluster = redis.RedisCluster("10.90.0.21", 6379)
print([cluster.set(key, 1) and cluster.get_node_from_key(key).host for key in "ab"])`

	sentinelClient = `import redis.sentinel
main = redis.sentinel.Sentinel([("10.90.0.33", 26379)]).master_for("main")
main.set("gate", "ajar")
`
	curlClient = "curl --silent --show-error --cacert /run/ca.pem https://wiki.internal/"
)

func mongoClient(t *testing.T) string {
	return kit.ManualBlocks(t, addressesGuide, "Install the addresses", "python")[0]
}

func (e *estate) useClients(t *testing.T) {
	kit.Eventually(t, "the cluster is complete", func() bool {
		both := redisAtSite(t, redisNode1, "cluster info") + redisAtSite(t, redisNode2, "cluster info")
		return strings.Count(both, "state:ok") == 2
	})

	e.expect(t, aliceID, python(clusterClient), 0, "['10.90.0.22', '10.90.0.21']")
	e.expect(t, aliceID, python(sentinelClient+`print(main.get("gate"))`), 0, "ajar")
	e.expect(t, aliceID, python(mongoClient(t)+`print(db.gates.find_one()["state"])`), 0, "ajar")
	e.expect(t, aliceID, curlClient, 0, "this is wiki.internal")
}

// writeThroughFailover goes on with both clients until each has written to another server.
const writeThroughFailover = `
import time
def write(copies):
    while True:
        try:
            db.gates.with_options(write_concern=pymongo.WriteConcern(w=copies)).insert_one({})
            main.set("gate", "open")
            if primary := db.client.primary:
                return primary[0], main.connection_pool.master_address[0]
        except (redis.RedisError, pymongo.errors.PyMongoError) as error:
            print(error)
        time.sleep(0.1)

before = now = write(3)
print("primary", before[0])
while now[0] == before[0] or now[1] == before[1]:
    time.sleep(0.1)
    now = write(2)
print("moved to", *now)`

func (e *estate) failOver(t *testing.T) {
	script := "exec " + python(mongoClient(t)+sentinelClient+writeThroughFailover)
	writer := peers.Start(t, e.command(t, aliceID, "--mount --net", script))
	var primary []string
	kit.Eventually(t, "the first writes", func() bool {
		primary = regexp.MustCompile(`primary mongo(\d)`).FindStringSubmatch(writer.Output())
		return primary != nil
	})

	index := int(primary[1][0] - '1')
	kit.Check(t, errors.Join(e.mongo[index].Process.Kill(), e.redisMaster.Process.Kill()))
	e.mongo[index] = nil
	redisAtSite(t, sentinel, "sentinel set main down-after-milliseconds 1000") // earlier, a busy machine could trigger it

	moved := regexp.MustCompile(`moved to mongo\d.internal 10.90.0.32`)
	kit.Eventually(t, "writes at the new servers", func() bool { return moved.MatchString(writer.Output()) })
}

func (e *estate) kill(t *testing.T) {
	members := []string{redisNode1, redisNode2, redisReplica, sentinel}
	for i, running := range e.mongo {
		if running != nil {
			members = append(members, fmt.Sprintf("mongo%d.internal:27017", i+1))
		}
	}

	harness.Eventually(t, "the clients to be gone", e.hasConnections(t, 0))
	var conns []*net.TCPConn
	for _, member := range members {
		conn := e.open(t, aliceID, member)
		conns = append(conns, conn)
		if !strings.HasPrefix(member, "mongo") {
			kit.Must(io.WriteString(conn, "PING\r\n"))(t)
		}
	}
	harness.Eventually(t, "a connection to each member", e.hasConnections(t, len(members)))

	e.site.MustCurfew(t, "kill", "--subject", "alice")
	for _, conn := range conns {
		_, _ = probe.ReadToEnd(t, conn) // a close or a reset
	}
	if !e.isRefused(t, aliceID, echoName) {
		t.Error("a new connection works")
	}
}

func (e *estate) hasConnections(t *testing.T, want int) func() error {
	return func() error {
		status, err := e.site.Control.Status(t.Context())
		if err == nil && status.Connections != want {
			err = fmt.Errorf("there are %d", status.Connections)
		}
		return err
	}
}

func (e *estate) runLocalServer(t *testing.T) {
	e.signIn(t, aliceID)
	var servers []*net.TCPListener
	for _, address := range []string{"0.0.0.0:7", "0.0.0.0:8"} {
		server := kit.Must(e.line.Far.Listen(address))(t)
		defer server.Close()
		servers = append(servers, server)
	}
	kit.Check(t, errors.Join(e.echo(t, aliceID, echoName), e.echo(t, aliceID, echoIP)))

	e.expect(t, aliceID, "curfew down", 0)
	e.expect(t, aliceID, "curfew status", 0, "only work while this is running: curfew up")
	for _, address := range []string{echoName, echoIP, "echo.internal:8"} {
		for _, uid := range []int{aliceID, bobID} {
			if _, err := e.dial(uid, net.Dialer{}, e.resolve(t, address)); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("user %d at %s: %v", uid, address, err)
			}
		}
	}

	for i, server := range servers {
		own := e.open(t, aliceID, fmt.Sprint("127.0.0.1:", 7+i))
		first := kit.Must(server.Accept())(t)
		defer first.Close()
		if first.RemoteAddr().String() != own.LocalAddr().String() {
			t.Errorf("the local server has got a connection from %s", first.RemoteAddr())
		}
	}
	e.aliceUp = e.up(e.test, aliceID)
}

// swapPorts installs a rule as it would be left if the port of wiki had gone to echo.
func (e *estate) swapPorts(t *testing.T) {
	old := e.portOf(t, "echo")
	plan := fmt.Sprintf(`{"agent": %q,
		"redirects": [{"known_as": "wiki.internal:443", "service": "wiki", "local_port": %d}]}`,
		e.agent, old)
	e.expect(t, aliceID, "echo '"+plan+"' | sudo curfew addresses --apply", 0)

	if !e.isRefused(t, aliceID, "wiki.internal:443") {
		t.Error("a connection for wiki has reached echo")
	}
	kit.Eventually(t, "the explanation", func() bool { return strings.Contains(e.aliceUp.Output(), "an outdated rule") })
	e.expect(t, aliceID, "curfew status", 0,
		fmt.Sprintf("wiki.internal:443: its rule points to port %d, but wiki now uses port", old))

	e.expect(t, aliceID, "curfew addresses --install --yes -o json", 0, `"applied": true`, `"state": "outdated"`)
	e.expect(t, aliceID, curlClient, 0, "this is wiki.internal")
}

func (e *estate) remove(t *testing.T) {
	installed := e.hosts(t)
	e.expect(t, aliceID, "curfew addresses --remove --dry-run", 0, "would remove "+echoName)
	if e.hosts(t) != installed {
		t.Error("a dry run has changed the hosts file")
	}

	open := e.openBoth(t, aliceID)
	e.expect(t, aliceID, "curfew addresses --remove", 0)
	expectResets(t, open)
	harness.Eventually(t, "the agent to end its sides", e.hasConnections(t, 0))
	e.expectNothingInstalled(t)

	impatient := strings.Replace(mongoClient(t), "rs0", "rs0&serverSelectionTimeoutMS=200", 1)
	e.expect(t, aliceID, python(impatient), 1, "ServerSelectionTimeoutError")
	e.expect(t, aliceID, python(clusterClient), 1, "Redis Cluster cannot be connected")
	e.expect(t, aliceID, python(sentinelClient), 1, "MasterNotFoundError")
	e.expect(t, aliceID, curlClient, 6, "Could not resolve host")
}
