// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
)

// In the load "web", the subjects serve a web application to browsers that have signed in. Nginx asks another server
// about each request (auth_request). That server does as little as possible, and its CPU time does not count.

const (
	webHost       = "app.bench.test"
	webAnswer     = "hello from the application"
	sessionCookie = "__Host-curfew-session"
)

// nginxCookie is about as long as the agent's signed cookie.
var nginxCookie = sessionCookie + "=" + strings.Repeat("0123456789", 15)

// startWebUpstreams starts the application, and the server that nginx asks.
func startWebUpstreams(_ context.Context, s *setup) (stop func(), err error) {
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n, _ := io.Copy(io.Discard, r.Body); r.Method == http.MethodGet || n == int64(len(webBody)) {
			_, _ = io.WriteString(w, webAnswer) // the client notices errors
		}
	}))
	auth := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Cookie") != nginxCookie {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		w.Header().Set("X-User", user)
	}))
	s.upstream, s.auth = app.Listener.Addr().String(), auth.Listener.Addr().String()
	return func() { app.Close(); auth.Close() }, nil
}

func nginxWebConfig(s setup, addr string) string {
	return fmt.Sprintf(`
daemon off;
worker_processes 2;
error_log stderr error;
pid %[1]s/nginx.pid;
events { worker_connections 10000; }
http {
	access_log off;
	client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/proxy; fastcgi_temp_path %[1]s/f; uwsgi_temp_path %[1]s/u; scgi_temp_path %[1]s/s;
	keepalive_requests 10000000;
	upstream app { server %[5]s; keepalive 256; keepalive_requests 10000000; }
	upstream auth { server %[6]s; keepalive 256; keepalive_requests 10000000; }
	proxy_http_version 1.1;
	proxy_set_header Connection "";
	server {
		listen %[2]s ssl http2;
		ssl_certificate %[3]s;
		ssl_certificate_key %[4]s;
		ssl_protocols TLSv1.3;
		location / {
			auth_request /auth;
			auth_request_set $user $upstream_http_x_user;
			proxy_set_header X-User $user;
			proxy_pass http://app;
		}
		location = /auth {
			internal;
			proxy_pass http://auth/;
			proxy_pass_request_body off;
			proxy_set_header Content-Length "";
		}
	}
}
`, s.dir, addr, s.pki.serverCert, s.pki.serverKey, s.upstream, s.auth)
}
