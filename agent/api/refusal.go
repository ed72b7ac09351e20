// SPDX-License-Identifier: Apache-2.0

package api

// PathRefusal accepts a POST of a RefusalReport. It responds with an empty object, regardless of what the agent
// recorded.
const PathRefusal = "/v1/session/refusal"

// RefusalReport says that a user requested a service, but the client didn't attempt to connect.
type RefusalReport struct {
	Service string `json:"service"`
}
