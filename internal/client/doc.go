// SPDX-License-Identifier: Apache-2.0

// Package client is the user's side of Curfew: it stores the client key, signs in and out, and connects to services through the agent.
//
// It runs on Linux, macOS and Windows without privileges, and never gets the tokens of a user's provider. It prints only progress, to the
// writers of its callers. Errors that a user can correct are *api.Error values with a hint.
//
// Only a service knows what it has read. So the wait for a command's last data (delivery.go) can miss a loss:
//
//   - The service answers before it has read everything, and is then silent or sends a long answer.
//   - The command's last bytes are few enough for a QUIT, and the service or a router resets the connection.
//   - The command closes without reading all answers. That resets its connection, and drops what is still on the way.
//
// After a change of network (losttunnels.go), the agent's side of a tunnel stays until pause_timeout if the client
// exits before its report. It can also stay if the program resets its connection during an outage: on macOS and
// Windows, or before the client has noticed the outage. The operating system can end a paused tunnel sooner. Linux does
// so after about 15 minutes if it has data but no route, and the others if data was on its way.
package client
