// SPDX-License-Identifier: Apache-2.0

package api

// ConfigChange is a configuration key whose effective value changed. A value that is unset, zero, or false appears as
// empty. Secrets appear as `(hidden)`, so the old and new values can look the same.
type ConfigChange struct {
	// Key is a path such as `services[db].allow`. A value longer than 1,000 bytes is split into parts, such as
	// `services[db].allow (part 2)`.
	Key string `json:"key"`
	Old string `json:"old,omitempty"`
	New string `json:"new,omitempty"`
	// OldUnknown means that the node has no record of an earlier configuration, such as on its first start.
	OldUnknown bool `json:"old_unknown,omitempty"`
}
