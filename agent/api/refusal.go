// SPDX-License-Identifier: Apache-2.0

package api

// PathRefusal takes a POST with a RefusalReport. The answer is an empty object, whatever the agent has recorded.
const PathRefusal = "/v1/session/refusal"

// RefusalReport says that a user has asked for a service, and that the client has not even tried to connect.
type RefusalReport struct {
	Service string `json:"service"`
}
