// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
)

// SettingsChanged dates and writes records about the configuration. It returns when they are on the disk, with an
// error if one is not.
func (r *Recorder) SettingsChanged(records []api.AuditRecord) error {
	const atOnce = 100 // so that thousands of services leave room in the queue

	for batch := range slices.Chunk(records, atOnce) {
		for i := range batch {
			batch[i] = r.dated(batch[i])
		}
		if err := r.addNow(batch); err != nil {
			return err
		}
	}
	return nil
}
