// SPDX-License-Identifier: Apache-2.0

// Package client is the user's side of Curfew: it stores the client key, signs in and out, and connects to services
// through the agent.
//
// It runs without privileges on Linux, macOS, and Windows, and never receives the identity provider's tokens. It only
// prints progress, to writers that its callers supply. Errors that a user can fix are *api.Error values with a hint.
//
// Only a service knows what it has read, so waiting for a command's last data (delivery.go) can miss a loss in these
// cases:
//
//   - The service responds before it has read everything, and then goes quiet or sends a long response.
//   - The command's last bytes are short enough to be a QUIT, and the service or a router resets the connection.
//   - The command closes without reading all responses, which resets its connection and drops any data in flight.
//
// After a network change (losttunnels.go), the agent's side of a tunnel stays open until pause_timeout if the client
// exits before reporting the loss. It can also stay open if the program resets its connection during an outage, either
// on macOS and Windows or before the client notices the outage. The operating system may close a paused tunnel sooner:
// Linux does after about 15 minutes if it has data but no route, and other systems do if data was in flight.
//
// # Design decisions
//
//   - A tunnel uses one goroutine per direction rather than an event loop. It waits with 1 KiB buffers and borrows
//     large ones while data is flowing. It feeds crypto/tls one record at a time, because that package's buffer never
//     shrinks (records.go).
//   - A local port reads ahead as little as possible, because buffered data survives a kill. It sets TCP_NOTSENT_LOWAT
//     and reads one record at a time until the application proves to be fast. It doesn't limit the tunnel's receive
//     buffer, which distant users need for throughput.
package client
