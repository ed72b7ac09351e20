// SPDX-License-Identifier: Apache-2.0

// Package web serves web applications to signed-in browsers. It checks each request, forwards it with the standard
// library's reverse proxy, and tells the application who the user is. It receives its connections from package proxy,
// which it must not import.
//
// A browser's connection belongs to one session, as do its upstream connections (one per request in progress). When the
// session ends, the kernel therefore closes all of them, including any websocket.
//
// A request starts in request.go and continues through forward.go, upload.go, expect.go, and earlyanswer.go. The
// interface that package proxy provides is in gateway.go.
//
// Browser connections and how they close are in conn.go, http2.go, and websocket.go. Clients with certificates and
// tunnels are in program.go. Upstream connections are in transport.go, pool.go, and socket.go, and body.go decides when
// they're reused. See activity.go for what resets the idle timeout, identity.go for the user's headers, and budget.go
// for the per-user limit on request memory. A Kubernetes API server is also an application; see kubernetes.go and
// cluster*.go.
//
// The application receives the path and query byte for byte. It doesn't receive request trailers, because they could be
// used to forge headers. As on a direct connection, an upload counts as complete when its last byte is in the network
// buffers. If the session ends at that point, the buffered data is dropped and the client gets no error.
package web
