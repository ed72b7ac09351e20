// SPDX-License-Identifier: Apache-2.0

package api

// ConfigChange is a key of the configuration whose value in use has changed. A value that is unset, zero or false is
// empty. Secrets appear as `(hidden)`, so the old and the new value can look the same.
type ConfigChange struct {
	// Key is a path such as `services[db].allow`. A value of more than 1,000 bytes is divided, as in
	// `services[db].allow (part 2)`.
	Key string `json:"key"`
	Old string `json:"old,omitempty"`
	New string `json:"new,omitempty"`
	// OldUnknown means that the node knows no earlier configuration, as at its first start.
	OldUnknown bool `json:"old_unknown,omitempty"`
}
