// SPDX-License-Identifier: Apache-2.0

// Package web serves web applications to browsers that have signed in. It checks each request, forwards it with the standard library's
// reverse proxy, and tells the application who the user is. Package proxy gives it the connections. It must not import package proxy.
//
// A browser's connection belongs to one session, and so do its upstream connections: one for each request under way.
// So the kernel ends them all with the session, and a websocket with them.
//
// The way of a request is in request.go, and goes on in forward.go, upload.go, expect.go and earlyanswer.go.
// What package proxy provides is in gateway.go.
//
// A browser's connection and its end are in conn.go, http2.go and websocket.go. Clients with a certificate and tunnels
// are in program.go. Upstream connections are in transport.go, pool.go and socket.go; body.go says when they are used
// again. What counts for the idle timeout is in activity.go, and the user's headers are in identity.go.
// The API server of a Kubernetes cluster is an application, too: see kubernetes.go, and the files cluster*.go.
// The limit on the memory of one person's requests is in budget.go.
//
// The application gets the path and the query byte for byte, and no trailers of a request, because those could forge
// headers. An upload counts as complete when its last byte is in the network's buffers, as on a direct connection. The
// end of the session drops that rest, and the client gets no error.
package web
