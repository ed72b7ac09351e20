// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"time"

	"github.com/coder/websocket"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// This file starts the servers of BenchmarkRecord.

func (r *recorder) tlsConfig(version uint16) *tls.Config {
	pair := kit.Must(tls.LoadX509KeyPair(r.ca.File("server.pem"), r.ca.File("server.key")))(r)

	return &tls.Config{Certificates: []tls.Certificate{pair}, MaxVersion: version, NextProtos: []string{"h2", "http/1.1"}}
}

// withTLS returns an address at which a server speaks TLS.
func (r *recorder) withTLS(server string, version uint16) string {
	config := r.tlsConfig(version)
	return peers.StartServer(r, func(client net.Conn) { relay(tls.Server(client, config), server, func(int) {}) })
}

// runServer starts a line of bash that listens on $PORT, and returns its address.
func (r *recorder) runServer(line string) string {
	address := fmt.Sprint("127.0.0.1:", peers.FreePort(r))
	r.run(address, line).WaitDial(r, address)
	return address
}

func (r *recorder) startRabbitMQ() string {
	return r.runServer("RABBITMQ_NODE_PORT=$PORT RABBITMQ_DIST_PORT=25672 RABBITMQ_NODENAME=record@localhost" +
		" RABBITMQ_MNESIA_BASE=$HOME RABBITMQ_LOG_BASE=$HOME RABBITMQ_ENABLED_PLUGINS_FILE=$HOME/plugins" +
		" /usr/lib/rabbitmq/bin/rabbitmq-server")
}

// startTerminalDesktop is startDisplay for a desktop that shows the output of a command.
func (r *recorder) startTerminalDesktop(command string) (address, display string) {
	address, display = startDisplay(r)
	r.run(address, "xterm -display "+display+" -geometry 30x2 -e bash -c '"+command+"'")
	return address, display
}

const xrdpConfig = `[Globals]
fork=true
allow_channels=true
tcp_nodelay=true
security_layer=negotiate
certificate=%s
key_file=%s
bitmap_cache=true
bitmap_compression=true
bulk_compression=true
use_fastpath=both
autorun=desktop
[Logging]
LogFile=/dev/null
[desktop]
name=desktop
lib=libvnc.so
ip=127.0.0.1
port=%s
`

// startRDP returns an address at which xrdp shows a VNC desktop.
func (r *recorder) startRDP(desktop string) string {
	_, port, _ := strings.Cut(desktop, ":")
	config := fmt.Appendf(nil, xrdpConfig, r.ca.File("server.pem"), r.ca.File("server.key"), port)
	file := r.TempDir() + "/xrdp.ini"
	kit.Check(r, os.WriteFile(file, config, 0o600))

	return r.runServer("xrdp --nodaemon --port tcp://127.0.0.1:$PORT --config " + file)
}

// startAPIServer starts a stand-in for Kubernetes, with the same HTTP/2 server. Its pod "web" changes now and then.
func (r *recorder) startAPIServer() string {
	pod := `{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "namespace": "default"},` +
		` "spec": {"containers": [{"name": "web"}]}` + strings.Repeat(" ", 1500) + `}`
	const pods = "/api/v1/namespaces/default/pods"
	answers := map[string]string{
		"/api":        `{"versions": ["v1"]}`,
		"/apis":       `{}`,
		"/api/v1":     `{"groupVersion": "v1", "resources": [{"name": "pods", "kind": "Pod", "namespaced": true}]}`,
		pods:          `{"apiVersion": "v1", "kind": "PodList", "items": [` + pod + `]}`,
		pods + "/web": pod,
	}

	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		w.Header().Set("Content-Type", "application/json")

		switch path := request.URL.Path; {
		case request.URL.Query().Has("watch"):
			repeat(w, 40*time.Second, `{"type": "MODIFIED", "object": `+pod+`}`)
		case request.URL.Query().Has("timestamps"):
			repeat(w, 90*time.Second, strings.Repeat("a line of a stack trace\n", 500))
		case path == pods+"/web/log":
			repeat(w, 2*time.Second, strings.Repeat("log ", 40))
		case path == pods+"/web/exec":
			serveBusyTerminal(w, request)
		case path == "/download":
			repeat(w, 2*time.Second, strings.Repeat("data", 2000))
		case path == "/slow":
			answerSlowly(w, "header")
		default:
			fmt.Fprint(w, answers[path])
		}
	}))
	server.TLS = r.tlsConfig(tls.VersionTLS13)
	server.EnableHTTP2 = true
	server.StartTLS()
	r.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// serveBusyTerminal prints lines for kubectl exec, and echoes its input.
func serveBusyTerminal(w http.ResponseWriter, r *http.Request) {
	socket, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{"v5.channel.k8s.io"}})
	if err != nil {
		return // Accept has written the error
	}
	defer socket.CloseNow()

	const stdout = "\x01" // the first byte of a message is its channel
	output := websocket.NetConn(r.Context(), socket, websocket.MessageBinary)
	go repeat(output, 700*time.Millisecond, stdout+strings.Repeat("log ", 20))

	for {
		_, input, err := socket.Read(r.Context())
		if err != nil {
			return
		}
		fmt.Fprint(output, stdout+string(input[1:]))
	}
}

// serveSlowly answers each line of a script. The first word of its login chooses how.
func serveSlowly(client net.Conn) {
	lines := bufio.NewScanner(client)
	lines.Scan()
	job, _, _ := strings.Cut(lines.Text(), " ")

	for sendLine(client, "ready") && lines.Scan() {
		answerSlowly(client, job)
	}
}

// answerSlowly sends the pieces of an answer but the last, and waits until that is due.
func answerSlowly(w io.Writer, job string) {
	switch job {
	case "header":
		sendLine(w, "started")
	case "pieces", "large":
		rows := map[string]int{"pieces": 10, "large": 500}[job]
		for range 3 {
			pauseAbout(8 * time.Second)
			sendLine(w, strings.Repeat("row ", rows))
		}
	}
	pauseAbout(20 * time.Second)
}

// repeat sends a line until the client has gone.
func repeat(w io.Writer, pause time.Duration, line string) {
	for sendLine(w, line) {
		pauseAbout(pause)
	}
}

func sendLine(w io.Writer, line string) (sent bool) {
	_, err := fmt.Fprintln(w, line)
	if response, ok := w.(http.Flusher); ok {
		response.Flush()
	}
	return err == nil
}

func pauseAbout(average time.Duration) { time.Sleep(rand.N(2 * average)) }
