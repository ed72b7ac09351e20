// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/curfew-proxy/curfew/agent/config"
)

// subject is a proxy to measure.
type subject struct {
	name string
	ours bool // not a peer
	// start fills in a target. The caller stops the target, also after an error.
	start func(context.Context, setup, *target) error
}

func (s subject) String() string { return s.name }

// Names of subjects.
const (
	curfew    = "curfew"
	noGate    = "no gate" // the agent with enforcement in user space; the difference is the cost of the gate
	haproxy   = "haproxy"
	nginx     = "nginx"
	ssh       = "ssh"
	pgbouncer = "pgbouncer"

	smallHAProxy = "haproxy 16k" // with smallBuffers
	otherBuild   = "other build" // of -beside
)

// allSubjects returns all subjects. beside is another build of curfew, or empty.
func allSubjects(beside string) []subject {
	all := []subject{
		{name: curfew, start: agent{enforcement: config.EnforceKernel}.start, ours: true},
		{name: noGate, start: agent{enforcement: config.EnforceUserspace}.start, ours: true},
		{name: haproxy, start: haproxyTuning("").start},
		{name: smallHAProxy, start: haproxyTuning(smallBuffers).start},
		{name: nginx, start: startNginx},
		{name: ssh, start: startSSH},
		{name: pgbouncer, start: startPgBouncer},
	}
	if beside == "" {
		return all
	}
	other := agent{enforcement: config.EnforceKernel, program: beside}
	return slices.Insert(all, 1, subject{name: otherBuild, start: other.start, ours: true})
}

const fipsMode = "GODEBUG=fips140=only"

// fipsSubjects returns the subjects whose ratio is the cost of FIPS mode. That refuses X25519, and so the load "new".
func fipsSubjects() []subject {
	return []subject{
		{name: curfew, start: agent{enforcement: config.EnforceKernel, env: []string{fipsMode}}.start, ours: true},
		{name: otherBuild, start: agent{enforcement: config.EnforceKernel}.start, ours: true},
	}
}

// peersTerminateTLS reports whether HAProxy and nginx can terminate a protocol's TLS. PostgreSQL begins it within the
// protocol, so they pass it on to the server.
func peersTerminateTLS(protocol string) bool { return protocol != "postgres" }

// smallBuffers leave HAProxy little to send after an end. They also limit a connection to about 32 kB a round trip.
const smallBuffers = "tune.sndbuf.client 16384\ntune.sndbuf.server 16384"

// haproxyTuning is global settings for the loads that end a connection.
type haproxyTuning string

func (tuning haproxyTuning) start(ctx context.Context, s setup, t *target) error {
	addr, err := freeAddr()
	if err != nil {
		return err
	}
	var tls string
	if peersTerminateTLS(s.protocol) {
		tls = fmt.Sprintf("ssl crt %s ca-file %s verify required ssl-min-ver TLSv1.3 no-tls-tickets "+
			"ciphersuites TLS_AES_128_GCM_SHA256", s.pki.serverBoth, s.pki.caFile)
	}

	var global, defaults string
	socket := filepath.Join(s.dir, "haproxy.sock")
	if s.ends {
		global = "stats socket " + socket + " level admin\n" + string(tuning)
		defaults = "option nolinger"
	}

	config := fmt.Sprintf(`
global
	%s
	nbthread 2
	maxconn 9500
	tune.ssl.cachesize 0
	log stdout format rfc3164 local0
defaults
	%s
	mode tcp
	log global
	option tcplog
	timeout connect 5s
	timeout client 1h
	timeout server 1h
frontend in
	bind %s %s
	default_backend out
backend out
	server upstream %s
`, global, defaults, addr, tls, s.upstream)
	file := filepath.Join(s.dir, "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		return err
	}
	if err := t.listen(ctx, s.dir, addr, exec.Command("/usr/sbin/haproxy", "-db", "-f", file)); err != nil {
		return err
	}

	t.ending = endingOfHAProxy(socket, t.processes[0])
	return nil
}

func startNginx(ctx context.Context, s setup, t *target) error {
	addr, err := freeAddr()
	if err != nil {
		return err
	}
	config := nginxStreamConfig(s, addr)
	if s.protocol == "http" {
		config, t.cookie = nginxWebConfig(s, addr), nginxCookie
	}
	file := filepath.Join(s.dir, "nginx.conf")
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		return err
	}
	return t.listen(ctx, s.dir, addr, exec.Command("/usr/sbin/nginx", "-p", s.dir, "-c", file))
}

func nginxStreamConfig(s setup, addr string) string {
	if peersTerminateTLS(s.protocol) {
		addr += " ssl"
	}
	return fmt.Sprintf(`
load_module /usr/lib/nginx/modules/ngx_stream_module.so;
daemon off;
worker_processes 2;
worker_rlimit_nofile 19000;
error_log stderr error;
pid %[1]s/nginx.pid;
events { worker_connections 16000; }
stream {
	log_format line '$remote_addr [$time_local] $protocol $status $bytes_sent $bytes_received $session_time $upstream_addr';
	access_log %[1]s/access.log line;
	server {
		listen %s backlog=4096;
		ssl_certificate %s;
		ssl_certificate_key %s;
		ssl_client_certificate %s;
		ssl_verify_client on;
		ssl_protocols TLSv1.3;
		ssl_conf_command Ciphersuites TLS_AES_128_GCM_SHA256;
		ssl_session_tickets off;
		ssl_conf_command NumTickets 0;
		proxy_timeout 1h;
		proxy_pass %s;
	}
}
`, s.dir, addr, s.pki.serverCert, s.pki.serverKey, s.pki.caFile, s.upstream)
}
