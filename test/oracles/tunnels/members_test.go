// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// This file starts servers that send their clients to each other. The suite has a network of its own.

func runAtSite(t testing.TB, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v: %s", program, args, err, out)
	}
	return string(out)
}

func knownAs(addresses ...string) string {
	return `known_as: ["` + strings.Join(addresses, `", "`) + `"]`
}

// startReplicaSet starts mongo1.internal to mongo3.internal on 127.0.1.11 to 127.0.1.13. Only they know these names.
func startReplicaSet(t *testing.T) (members []*peers.Process) {
	peers.Need(t, "/usr/lib/python3/dist-packages/pymongo/__init__.py")
	mongod := peers.Find(t, condaPrograms+"/mongod")
	hosts := filepath.Join(t.TempDir(), "hosts")
	kit.Check(t, os.WriteFile(hosts, []byte("127.0.0.1 localhost\n"+
		"127.0.1.11 mongo1.internal\n127.0.1.12 mongo2.internal\n127.0.1.13 mongo3.internal\n"), 0o644))

	const script = `mount --bind "$1" /etc/hosts && mount -t tmpfs none "$2" &&
		exec "$3" --dbpath "$2" --bind_ip "$4" --replSet rs0 --oplogSize 1 --nounixsocket --quiet \
		--setParameter diagnosticDataCollectionEnabled=false`
	for i := range 3 {
		members = append(members, peers.Start(t, exec.Command("unshare", "--mount", "--propagation", "private",
			"sh", "-c", script, "sh", hosts, t.TempDir(), mongod, fmt.Sprint("127.0.1.", 11+i))))
	}
	return members
}

func initiateReplicaSet(t *testing.T, members []*peers.Process) {
	for i, member := range members {
		member.WaitDial(t, fmt.Sprintf("127.0.1.%d:27017", 11+i))
	}

	runAtSite(t, "/usr/bin/python3", "-c", `import pymongo
pymongo.MongoClient("127.0.1.11", directConnection=True).admin.command("replSetInitiate", {"_id": "rs0",
    "members": [{"_id": i, "host": f"mongo{i + 1}.internal:27017"} for i in range(3)],
    "settings": {"electionTimeoutMillis": 1000, "heartbeatIntervalMillis": 200}})`)
}

// The addresses of the Redis servers. A workstation cannot reach them.
const (
	redisNetwork = "10.90.0.0/24"
	redisNode1   = "10.90.0.21:6379"
	redisNode2   = "10.90.0.22:6379"
	redisMaster  = "10.90.0.31:6379"
	redisReplica = "10.90.0.32:6379"
	sentinel     = "10.90.0.33:26379"
)

// startRedisServers starts a cluster, and a master with a replica and a sentinel.
func startRedisServers(t *testing.T) (services string, master *peers.Process) {
	peers.Need(t, "/usr/lib/python3/dist-packages/redis/__init__.py", "redis-cli")
	runAtSite(t, "ip", "route", "replace", "local", redisNetwork, "dev", "lo")

	start := func(name, address, config string, args ...string) *peers.Process {
		ip, port, _ := net.SplitHostPort(address)
		dir := t.TempDir()
		config = fmt.Sprintf("bind %s\nport %s\ndir %s\nprotected-mode no\n%s\n", ip, port, dir, config)
		kit.WriteFile(t, dir+"/redis.conf", config)
		p := peers.Start(t, exec.Command(peers.Find(t, "redis-server"), append([]string{dir + "/redis.conf"}, args...)...))
		p.WaitDial(t, address)

		services += service(name, address, "protocol: redis", knownAs(address))
		return p
	}

	start("redis1", redisNode1, "cluster-enabled yes\ncluster-announce-ip 10.90.0.21")
	start("redis2", redisNode2, "cluster-enabled yes\ncluster-announce-ip 10.90.0.22")
	redisAtSite(t, redisNode1, "cluster addslotsrange 0 8191")
	redisAtSite(t, redisNode2, "cluster addslotsrange 8192 16383")
	redisAtSite(t, redisNode1, "cluster meet 10.90.0.22 6379")

	master = start("master", redisMaster, "repl-diskless-sync-delay 0")
	start("replica", redisReplica, "replicaof 10.90.0.31 6379\nreplica-announce-ip 10.90.0.32")
	kit.Eventually(t, "the replica follows", func() bool {
		return strings.Contains(redisAtSite(t, redisMaster, "info replication"), "state=online")
	})
	start("sentinel", sentinel, "sentinel monitor main 10.90.0.31 6379 1", "--sentinel")
	return services, master
}

func redisAtSite(t testing.TB, address, command string) string {
	return runAtSite(t, "redis-cli", append([]string{"-u", "redis://" + address}, strings.Fields(command)...)...)
}

// startHTTPS starts a server with a certificate for wiki.internal. It returns the path of the authority's certificate.
func startHTTPS(t *testing.T) (address, ca string) {
	authority := selfsigned.NewAuthority(t)
	authority.Issue(t, "wiki.internal")
	pair, err := tls.LoadX509KeyPair(authority.File("wiki.internal.pem"), authority.File("wiki.internal.key"))
	kit.Check(t, err)

	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "this is ", r.Host)
	}))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	server.StartTLS()
	t.Cleanup(server.Close)
	return server.Listener.Addr().String(), authority.File("ca.pem")
}

// startEcho starts a server on the agent's host that sends all bytes back.
func startEcho(t *testing.T) string {
	l := listen(t)
	peers.Serve(t, l, peers.Echo)
	return l.Addr().String()
}

// shutOut makes the site refuse a workstation at the Redis servers, and at one more address.
func shutOut(t *testing.T, w *workstation, address string) {
	_, port, _ := net.SplitHostPort(address)
	runAtSite(t, "nft", fmt.Sprintf(`add table ip site; add chain ip site in { type filter hook input priority 0; };
		add rule ip site in ip saddr %[1]s ip daddr %[2]s reject with tcp reset;
		add rule ip site in ip saddr %[1]s ip daddr %[3]s tcp dport %[4]s reject with tcp reset`,
		w.line.FarIP, redisNetwork, harness.SiteIP(t), port))
	t.Cleanup(func() { runAtSite(t, "nft", "delete table ip site") })
}
