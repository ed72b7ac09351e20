// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// AddSignature adds the record of a certificate that this process has signed. Such records have a budget of their own,
// which no proxy process can name. It must not be called after Close or Pause.
func (s *Service) AddSignature(r api.AuditRecord) {
	text, _ := json.Marshal(r) // all types have a JSON form
	header := make([]byte, headerSize)
	header[classAt] = byte(classSignature)
	s.messages <- message{text: append(header, text...), node: r.Node}
}

// lostSignatures counts the signatures that had no room in the trail, since the last record about them.
type lostSignatures struct {
	count int
	node  string
	noted time.Time
}

// noteLostSignatures writes a record about a gap, if there is one, and the last such record is at least that old.
func (s *server) noteLostSignatures(age time.Duration) {
	lost := &s.lostSignatures
	if lost.count == 0 || time.Since(lost.noted) < age {
		return
	}
	gap, _ := json.Marshal(api.AuditRecord{Time: time.Now(), Node: lost.node, Action: api.AuditGap,
		Message: fmt.Sprintf("certificates signed without a record: %d", lost.count)})
	if s.w.Append(true, gap) == nil {
		*lost = lostSignatures{noted: time.Now()}
	}
}
