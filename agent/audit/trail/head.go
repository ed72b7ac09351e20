// SPDX-License-Identifier: Apache-2.0

package trail

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"time"
)

// headSize is the length of the head file. It never changes, and is at most a sector, which a disk writes as a whole.
const headSize = 512

// head is the content of the head file. Older releases wrote only the position.
type head struct {
	position
	// First is the number of the oldest line that has not expired, or zero if it is not known.
	First uint64 `json:"first,omitempty"`
	// Lost is the number of the last line when an agent found the trail without its head.
	Lost  uint64    `json:"lost,omitempty"`
	Begun time.Time `json:"begun,omitzero"` // when the last file got its first line
	Used  usage     `json:"used,omitzero"`
}

// readHead returns the content of the head file, and whether it is valid.
func readHead(dir string) (h head, valid bool) {
	for range 2 { // the writer may be in the middle of a change
		h = head{}
		b, err := os.ReadFile(filepath.Join(dir, headFile))
		// An older release overwrites only the beginning of the file.
		if err == nil && json.NewDecoder(bytes.NewReader(b)).Decode(&h) == nil {
			return h, true
		}
	}
	return head{}, false
}
