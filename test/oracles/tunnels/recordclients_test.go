// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"crypto/tls"
	"strings"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// recordedPrograms start the clients of BenchmarkRecord. The name of a recording says whether its client is forgotten
// or used. Events that are "rare" come every 40 seconds on average, and "busy" ones every two.
var recordedPrograms = []func(*recorder){
	recordAMQP, recordMongoDB, recordDesktops, recordSSH, recordKubectl, recordGRPC, recordMQTT, recordNATS, recordScripts,
}

func recordSSH(r *recorder) {
	server := peers.OpenSSH(r)
	ssh := "ssh -p $PORT " + strings.Join(server.Options([]string{"none"}), " ") + " 127.0.0.1 "
	const noInput = "sleep infinity | "
	const busyTerminal = "-tt 'while date; do sleep 0.7; done & cat'"

	r.record("forgotten-ssh-shell", server.Addr, noInput+ssh+"-tt -o ServerAliveInterval=30")
	r.record("forgotten-ssh-shell-far", server.Addr, noInput+ssh+"-tt -o ServerAliveInterval=30")
	r.record("forgotten-ssh-log", server.Addr, noInput+ssh+"-tt 'while seq 300; do sleep 3; done'")
	r.record("used-ssh-shell", server.Addr, "every 60 keys ls | "+ssh+"-tt")
	r.record("used-ssh-busy-terminal", server.Addr, "every 60 keys ls | "+ssh+busyTerminal)
	r.record("used-ssh-download", server.Addr, ssh+"'while head -c 16000 /dev/zero; do sleep 2; done' >/dev/null")
}

func recordKubectl(r *recorder) {
	server := r.startAPIServer()
	const kubectl = "kubectl --server https://127.0.0.1:$PORT --certificate-authority $CA --token demo "

	r.record("forgotten-kubectl-watch", server, kubectl+"get pods -w")
	r.record("forgotten-kubectl-watch-far", server, kubectl+"get pods -w")
	r.record("forgotten-kubectl-logs", server, kubectl+"logs -f web")
	r.record("forgotten-kubectl-logs-bursts", server, kubectl+"logs -f web --timestamps")
	r.record("forgotten-kubectl-exec", server, "sleep infinity | "+kubectl+"exec -i web -- sh")
	r.record("used-kubectl-busy-terminal", server, "every 60 keys ls | "+kubectl+"exec -i web -- sh")
	r.record("used-kubectl-get", server, "every 60 "+kubectl+"get pods")
	r.record("used-kubectl-download", server, kubectl+"get --raw /download >/dev/null")

	// These repeat a request on one connection, so HTTP/2 compresses it to a few bytes.
	r.record("used-kubectl-slow-requests", server,
		kubectl+"proxy -u socket & every 1 curl -s --retry 9 --retry-all-errors --unix-socket socket localhost/slow")
	r.record("used-curl-slow-requests", server, "curl -s --cacert $CA https://127.0.0.1:$PORT/slow#[1-999]")
}

// nodeWatch watches the key "bulk" with the HTTP/2 client that grpc-js uses.
const nodeWatch = `require("http2").connect("http://127.0.0.1:" + process.env.PORT)
	.request({":method": "POST", ":path": "/etcdserverpb.Watch/Watch", "content-type": "application/grpc"})
	.resume().write("\0\0\0\0\x08\n\x06\n\x04bulk")`

func recordGRPC(r *recorder) {
	server, _ := startServer(r, "etcd", "--listen-client-urls http://127.0.0.1:PORT --unsafe-no-fsync"+
		" --listen-peer-urls http://127.0.0.1:0 --advertise-client-urls http://127.0.0.1:PORT")
	const etcdctl = "etcdctl --dial-timeout 1m --command-timeout 1m --endpoints 127.0.0.1:$PORT "
	r.run(server, "every 40 "+etcdctl+"put rare open")
	r.run(server, "every 2 "+etcdctl+"put busy open")
	r.run(server, "every 2 "+etcdctl+"put bulk "+strings.Repeat("x", 500))
	r.run(server, "every 40 seq 8 | $CLIENT grpc_put")

	r.record("forgotten-grpc-watch", server, etcdctl+"watch --rev 1 rare")
	r.record("forgotten-grpc-watch-far", server, etcdctl+"watch rare")
	r.record("forgotten-grpc-watch-tls", r.withTLS(server, tls.VersionTLS13), etcdctl+"--cacert $CA watch rare")
	r.record("forgotten-grpc-watch-busy", server, etcdctl+"watch busy")
	r.record("forgotten-grpc-watch-bursts", server, etcdctl+"watch bursts")
	r.record("forgotten-grpc-watch-python", server, "$CLIENT grpc_watch")
	r.record("forgotten-grpc-watch-node", server, "node -e '"+nodeWatch+"'")
	r.record("used-grpc-busy-shell", server, "{ echo watch busy; every 60 echo progress; } | "+etcdctl+"watch -i")
	r.record("used-grpc-python", server, "every 60 echo | $CLIENT grpc_get")
}

func recordMQTT(r *recorder) {
	server, _ := startServer(r, "/usr/sbin/mosquitto", "-p PORT")
	const publish = "mosquitto_pub -h 127.0.0.1 -p $PORT -l "
	const subscribe = "mosquitto_sub -h 127.0.0.1 -p $PORT "
	r.run(server, "every 40 echo open | "+publish+"-q 2 -t rare --retain")
	r.run(server, "every 2 echo open | "+publish+"-q 1 -t busy")
	r.run(server, "every 40 seq 5 | "+publish+"-q 1 -t bursts")
	r.run(server, "batch() { seq $((20 + RANDOM % 40)) | "+publish+"-q 1 -t batches; }; every 40 batch")

	r.record("forgotten-mqtt-qos0", server, subscribe+"-t rare")
	r.record("forgotten-mqtt-qos1", server, "sleep 3; "+subscribe+"-t rare -q 1") // begins with a retained message
	r.record("forgotten-mqtt-qos1-far", server, subscribe+"-t rare -q 1")
	r.record("forgotten-mqtt-qos1-tls12", r.withTLS(server, tls.VersionTLS12), subscribe+"-t rare -q 1 --cafile $CA")
	r.record("forgotten-mqtt-qos1-busy", server, subscribe+"-t busy -q 1 -V 5")
	r.record("forgotten-mqtt-qos1-bursts", server, subscribe+"-t bursts -q 1")
	r.record("forgotten-mqtt-qos1-bursts-far", server, subscribe+"-t bursts -t busy -q 1")
	r.record("forgotten-mqtt-qos1-batches", server, subscribe+"-t batches -q 1") // more than the broker sends at once
	r.record("forgotten-mqtt-qos2", server, subscribe+"-t rare -q 2")
	r.record("used-mqtt-publisher", server, "every 60 echo open | "+publish+"-q 1 -t door")
	r.record("used-mqtt-answers", server, "$CLIENT mqtt_answer")
}

func recordAMQP(r *recorder) {
	server := r.startRabbitMQ()
	const exchange = " -s 127.0.0.1:$PORT -e amq.direct "
	r.run(server, "every 40 echo open | amqp-publish"+exchange+"-l -r rare")

	r.record("forgotten-amqp-consume", server, "amqp-consume"+exchange+"-r rare cat")
	r.record("forgotten-amqp-pika", server, "$CLIENT amqp_consume")
	r.record("forgotten-amqp-pika-tls", r.withTLS(server, tls.VersionTLS13), "$CLIENT amqp_consume tls")
	r.record("used-amqp-publisher", server, "every 60 echo open | amqp-publish"+exchange+"-l -r door")
	r.record("used-amqp-answers", server, "$CLIENT amqp_consume answer")
}

func recordNATS(r *recorder) {
	server, _ := startServer(r, "/usr/sbin/nats-server", "-a 127.0.0.1 -p PORT -js -sd .")
	r.run(server, "every 40 echo open | $CLIENT nats_publish rare")

	r.record("forgotten-nats-subscriber", server, "$CLIENT nats_subscribe")
	r.record("forgotten-nats-jetstream", server, "$CLIENT nats_jetstream")
	r.record("used-nats-publisher", server, "every 60 echo open | $CLIENT nats_publish door")
	r.record("used-nats-answers", server, "$CLIENT nats_subscribe answer")
}

func recordMongoDB(r *recorder) {
	server, _ := startServer(r, condaPrograms+"/mongod", "--port PORT --dbpath . --nounixsocket --quiet --replSet one")
	kit.Check(r, r.command(server, "$CLIENT mongo_initiate").Run())
	kit.Eventually(r, "MongoDB has a primary", func() bool {
		return r.command(server, "echo | $CLIENT mongo_insert rare").Run() == nil
	})
	r.run(server, "every 40 echo open | $CLIENT mongo_insert rare")

	r.record("forgotten-mongodb-shell", server, "{ echo open; sleep infinity; } | $CLIENT mongo_insert doors")
	r.record("forgotten-mongodb-changes", server, "$CLIENT mongo_watch")
	r.record("used-mongodb-shell", server, "every 60 echo open | $CLIENT mongo_insert doors")
}

func recordDesktops(r *recorder) {
	const rdp = "xfreerdp /v:127.0.0.1:$PORT /cert:ignore /u:alice /p:demo /f"
	const vnc = "xtigervncviewer 127.0.0.1::$PORT"
	onScreen := func(line string) string {
		_, display := startDisplay(r)
		return "export DISPLAY=" + display + "; " + line
	}
	const keys = "xdotool search --sync --onlyvisible --name . windowfocus && every 60 xdotool key --delay 200 a & "
	const clicks = "every 60 xdotool click 1 & "

	rare, rareDisplay := r.startTerminalDesktop("every 40 date")
	busy, busyDisplay := r.startTerminalDesktop("every 2 date")

	// Unlike xrdp, this server has the graphics pipeline, in which a client acknowledges each frame.
	const pipeline = " freerdp-shadow-cli /bind-address:127.0.0.1 /port:$PORT -auth"

	r.record("forgotten-rdp", r.startRDP(rare), onScreen(rdp))
	r.record("forgotten-rdp-frames", r.runServer("DISPLAY="+rareDisplay+pipeline), onScreen(rdp))
	r.record("forgotten-vnc", rare, onScreen(vnc))
	r.record("used-rdp-keys", r.startRDP(busy), onScreen(keys+rdp))
	r.record("used-rdp-clicks", r.startRDP(busy), onScreen(clicks+rdp))
	r.record("used-rdp-frames", r.runServer("DISPLAY="+busyDisplay+pipeline), onScreen(clicks+rdp))
	r.record("used-vnc-keys", busy, onScreen(keys+vnc))
	r.record("used-vnc-clicks", busy, onScreen(clicks+vnc))
}

func recordScripts(r *recorder) {
	server := peers.StartServer(r, serveSlowly)

	r.record("used-script-slow-answers", server, "$CLIENT script whole 'next job'")
	r.record("used-script-pieces", server, "$CLIENT script pieces 'next job'")
	r.record("used-script-pieces-tls", r.withTLS(server, tls.VersionTLS13), "$CLIENT script pieces 'next job' tls")
	r.record("used-script-pieces-far", server, "$CLIENT script pieces 'next job'")
	r.record("used-script-large-pieces", server, "$CLIENT script large 'next job'")
	r.record("used-script-early-header", server, "$CLIENT script header 'next job'")
}
