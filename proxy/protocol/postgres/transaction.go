// SPDX-License-Identifier: Apache-2.0

package postgres

import "bytes"

// InTransaction implements wire.Transactional.
func (t *tracker) InTransaction() bool { return t.inTransaction || t.locksByName }

// Continues implements wire.Transactional.
func (t *tracker) Continues() bool { return t.inTransaction }

// Succeeded implements wire.Transactional.
func (t *tracker) Succeeded() bool { return t.completed }

// asksForAdvisoryLock takes the start of a message. Tools for migrations hold such locks.
func asksForAdvisoryLock(body []byte) bool {
	return bytes.Contains(body, []byte("advisory_lock")) || bytes.Contains(body, []byte("ADVISORY_LOCK"))
}
