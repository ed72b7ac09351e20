// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// This file reads the recipes of the guide, and starts their servers.

// condaPrograms has mongod and kubectl; see setup.sh.
const condaPrograms = "/opt/curfew-test-tunnels/bin"

// fromGuide returns the first line of the guide, or of the client reference, that begins with prefix.
func fromGuide(t testing.TB, prefix string) string {
	t.Helper()
	guide := kit.Must(os.ReadFile("../../../docs/guides/clients.md"))(t)
	reference := kit.Must(os.ReadFile("../../../docs/reference/client.md"))(t)
	for line := range strings.SplitSeq(string(guide)+string(reference), "\n") {
		if strings.HasPrefix(line, prefix) {
			return line
		}
	}
	t.Fatalf("no line of the guide or the reference begins with %q", prefix)
	return ""
}

// guideService returns a service of the guide, with another upstream, and for a user without groups.
func guideService(t testing.TB, name, upstream string) string {
	line := strings.Replace(fromGuide(t, "  - {name: "+name+","), `"ops" in identity.groups`, "true", 1)
	return regexp.MustCompile(`10\.0\.0\.5:\d+`).ReplaceAllString(line, upstream) + "\n"
}

func TestSSHRecipe(t *testing.T) {
	t.Parallel()
	server := peers.OpenSSH(t)
	l := newLaptop(t, newSite(t, guideService(t, "bastion", server.Addr), ""), nil)
	kit.Check(t, os.Symlink(".", l.Home+"/.ssh")) // l.ssh reads ~/config
	l.expect(l.command("sh", "-c", fromGuide(t, "curfew ssh-config")), 0, "")
	l.expect(l.ssh(server, strings.TrimPrefix(fromGuide(t, "ssh "), "ssh "), "echo hello"), 0, "hello")
}

// startServer starts a program in a new directory, and returns its address. PORT in args stands for a free port.
func startServer(t testing.TB, program, args string) (string, *peers.Process) {
	port := fmt.Sprint(peers.FreePort(t))
	cmd := exec.Command(peers.Find(t, program), strings.Fields(strings.ReplaceAll(args, "PORT", port))...)
	cmd.Dir = t.TempDir()
	p := peers.Start(t, cmd)
	p.WaitDial(t, "127.0.0.1:"+port)
	return "127.0.0.1:" + port, p
}

// startMosquitto returns the service of a broker that has retained the message "ajar". Its topic "events" gets
// messages at irregular times.
func startMosquitto(t testing.TB) string {
	address, _ := startServer(t, "/usr/sbin/mosquitto", "-p PORT")
	kit.Check(t, exec.Command(peers.Find(t, "mosquitto_pub"), "-L", "mqtt://"+address+"/sensors/gate", "-r", "-m", "ajar").Run())

	events := exec.Command("bash", "-c", `for ((i = 0; ; i++)); do echo event; sleep $((1 + i % 3)); done |
		mosquitto_pub -L mqtt://`+address+`/events -q 1 -l`)
	events.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
	peers.Start(t, events)

	return guideService(t, "mqtt", address)
}

func startMongoDB(t testing.TB) string {
	peers.Need(t, "/usr/lib/python3/dist-packages/pymongo/__init__.py")
	address, _ := startServer(t, condaPrograms+"/mongod", "--port PORT --dbpath . --nounixsocket --quiet")
	return guideService(t, "mongo", address)
}

// startEtcd returns the service of a gRPC server with TLS. Its key "gate" has the value "ajar".
func startEtcd(t testing.TB) string {
	ca := selfsigned.NewAuthority(t)
	ca.Issue(t, "etcd")
	address, _ := startServer(t, "etcd", "--listen-client-urls https://127.0.0.1:PORT --listen-peer-urls http://127.0.0.1:0"+
		" --advertise-client-urls https://127.0.0.1:PORT --unsafe-no-fsync"+
		" --cert-file "+ca.File("etcd.pem")+" --key-file "+ca.File("etcd.key"))
	kit.Check(t, exec.Command(peers.Find(t, "etcdctl"), "--endpoints", "https://"+address, "--cacert", ca.File("ca.pem"),
		"--dial-timeout=1m", "--command-timeout=1m", "put", "gate", "ajar").Run())
	return strings.Replace(guideService(t, "grpc", address), "/etc/curfew/ca.pem", ca.File("ca.pem"), 1)
}

// startDisplay starts an X server without files in /tmp. It returns its address for VNC, and the value for DISPLAY.
func startDisplay(t testing.TB) (address, display string) {
	address, p := startServer(t, "Xtigervnc", "-rfbport PORT -localhost -SecurityTypes None -AlwaysShared"+
		" -geometry 320x240 -displayfd 1 -noreset -nolisten unix -extension GLX -Log *:stderr:0")
	number := regexp.MustCompile(`(?m)^\d+\n`)
	kit.Eventually(t, "the display has a number", func() bool { return number.MatchString(p.Output()) })
	return address, ":" + strings.TrimSpace(number.FindString(p.Output()))
}

// startDesktop returns the address of a desktop with a clock, whose ticks a viewer acknowledges.
func startDesktop(t testing.TB) string {
	peers.Need(t, "xtigervncviewer", "xdotool")
	address, display := startDisplay(t)
	peers.Start(t, exec.Command(peers.Find(t, "xclock"), "-display", display, "-digital", "-norender", "-update", "5"))
	return address
}

// startKubernetes starts a stand-in for an API server, because a real one needs much processor time. It has the
// namespace "default", and its watches stay silent.
func startKubernetes(t testing.TB) (service, kubeconfig string) {
	peers.Need(t, condaPrograms+"/kubectl")
	answers := map[string]string{
		"/api":    `{"versions": ["v1"]}`,
		"/apis":   `{}`,
		"/api/v1": `{"groupVersion": "v1", "resources": [{"name": "namespaces", "kind": "Namespace"}]}`,

		"/api/v1/namespaces": `{"apiVersion": "v1", "kind": "NamespaceList", "items": [{"metadata": {"name": "default"}}]}`,
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Query().Has("watch") {
			w.(http.Flusher).Flush()
			<-t.Context().Done()
			return
		}
		fmt.Fprint(w, answers[r.URL.Path])
	}))
	ca := selfsigned.NewAuthority(t)
	ca.Issue(t, "kubernetes")
	pair := kit.Must(tls.LoadX509KeyPair(ca.File("kubernetes.pem"), ca.File("kubernetes.key")))(t)
	server.TLS, server.EnableHTTP2 = &tls.Config{Certificates: []tls.Certificate{pair}}, true
	server.StartTLS()
	t.Cleanup(server.Close)
	kit.Check(t, os.WriteFile(ca.File("kubeconfig"), []byte(`current-context: test
contexts: [{name: test, context: {cluster: test, user: alice}}]
clusters: [{name: test, cluster: {server: "https://127.0.0.1:1", certificate-authority: ca.pem}}]
users: [{name: alice, user: {token: demo}}]
`), 0o600))
	return guideService(t, "kube", server.Listener.Addr().String()), ca.File("kubeconfig")
}
