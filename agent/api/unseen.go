// SPDX-License-Identifier: Apache-2.0

package api

// UnseenWork lists the services where a user's work may continue after a kill, because Curfew can't see or stop it. It
// doesn't make the kill fail. Each list has up to 10 names, and Text counts the rest.
type UnseenWork struct {
	Text        string   `json:"text"`                          // the line that the kill prints
	TCPServices []string `json:"tcp_services,omitempty"`        // as in KillResult
	Untracked   []string `json:"untracked_services,omitempty"`  // as in KillResult
	Kubernetes  []string `json:"kubernetes_services,omitempty"` // as in KillResult
}
